# SPDX-License-Identifier: Apache-2.0
"""Completes command lines in real shells."""
import os
import re
import subprocess

COMPLETED = [
    ("thebes ", "produce"), ("thebes station ", "recover"), ("thebes station add orders --ret", "--retention"), ("thebes station add orders --retention ", "messages"),
    ("thebes server --sig", "--signal"), ("thebes server --signal ", "reload"), ("thebes check /usr/sh", "/usr/share"),
    ("thebes cluster leave /usr/sh", "/usr/share"),
    ("thebes station create orders --ret", "--retention"), ("thebes station cr", "create"), ("thebes kv ", "put"),
    ("thebes completion fi", "fish"), ("thebes help monit", "monitoring"),
    # Paths.
    *((f"thebes {words} /etc/debian_v", "/etc/debian_version") for words in (
        "apply -f", "apply --file", "produce orders -F", "--creds", "station --creds", "server -c", "schema create order",
        "-s 127.0.0.1:4222 apply -f", "function add --language python upper")),
    *((f"thebes {words} /usr/sh", "/usr/share") for words in ("schema add -I", "encrypt --journal-dir", "encrypt old", "backup")),
    # Options before and between the words of a command.
    *((f"thebes {options} stat", "station") for options in ("-s 127.0.0.1:4222", "--server=nats://127.0.0.1", "--json", "--user kv -s localhost", '--password "a[(*"')),
    ("thebes --cont", "--context"), ("thebes -s 127.0.0.1:4222 station cr", "create"), ("thebes station -s 127.0.0.1:4222 cr", "create"),
    ("thebes -s 127.0.0.1:4222 station add orders --retention mes", "messages"),
    # These options take a value only in other commands.
    ("thebes tail orders -f --cou", "--count"), ("thebes station add jobs --queue --reten", "--retention")]
NOT_COMPLETED = ["thebes -s stat", "thebes tail orders -f /etc/debian_v", "thebes schema add /etc/debian_v"]
BASH = """source "$0"; compopt() { :; }; COMP_LINE=$1; COMP_WORDS=("${@:2}")
COMP_CWORD=$((${#COMP_WORDS[@]} - 1)); _thebes; printf '%s\\n' "${COMPREPLY[@]}" """
# Waits for the prompt, because until then the terminal itself echoes the keys.
ZSH = """zmodload zsh/zpty; zpty z zsh -f -i
zpty -w z "autoload -Uz compinit; $1; LISTMAX=1000; PS1=READY-\\$((6 * 7))"; zpty -r z line '*READY-42*'
zpty -w -n z "$2"$'\\t'"$4"; zpty -r z line "*$3*"; print -r -- $line"""


def output_of(*argv, **how):
    return subprocess.run(argv, check=True, stdout=subprocess.PIPE, text=True, timeout=60, **how).stdout


def complete_in_bash(script, line):
    words = re.findall(r"[:=]+|[^ :=]+|(?<= )$", line)  # as bash divides a line
    return output_of("bash", "-c", BASH, script, line, *words).split()


def complete_in_fish(script, line):
    rows = output_of("fish", "--no-config", "-c", f"source {script}; complete -C '{line}'").splitlines()
    return [row.split("\t")[0].rstrip("/") for row in rows]


def type_in_zsh(setup, line, awaited, after=""):
    """Types the line, a tab and `after`. Returns the terminal's output up to `awaited`."""
    return output_of("zsh", "-f", "-c", ZSH, "zsh", setup, line, awaited, after, env={**os.environ, "TERM": "dumb"})


def check_each_shell(directory, bash, zsh, fish):
    """Takes a temporary directory and the paths of the scripts. zsh finds its script in fpath, under the name _thebes, and also sources it."""
    dumped = f"compinit -u -d {directory}/zcompdump"  # without a dump, each start reads all of fpath
    in_fpath, sourced = f"fpath=({zsh.parent} $fpath); {dumped}-fpath", f"{dumped}; source <(cat {zsh})"
    for line, word in COMPLETED:
        assert word in complete_in_bash(bash, line), line
        assert word in complete_in_fish(fish, line), line
        for setup in (in_fpath, sourced):
            assert word in type_in_zsh(setup, line, word), line
    for line in NOT_COMPLETED:
        assert complete_in_bash(bash, line) == complete_in_fish(fish, line) == [], line
        assert f"{line.split()[-1]}\aEND" in type_in_zsh(in_fpath, line, "END", after="END"), line
