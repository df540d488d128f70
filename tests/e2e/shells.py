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
    ("thebes completion fi", "fish"), ("thebes help monit", "monitoring")]
BASH = """source "$0"; compopt() { :; }; COMP_LINE=$1; COMP_WORDS=("${@:2}")
COMP_CWORD=$((${#COMP_WORDS[@]} - 1)); _thebes; printf '%s\\n' "${COMPREPLY[@]}" """
ZSH = """zmodload zsh/zpty; zpty z zsh -f -i
zpty -w z "PS1=; autoload -Uz compinit; $1; LISTMAX=1000; print READY-\\$((6 * 7))"; zpty -r z line '*READY-42*'
zpty -w -n z "$2"$'\\t'; zpty -r z line "*$3*"; print -r -- $line"""


def output_of(*argv, **how):
    return subprocess.run(argv, check=True, stdout=subprocess.PIPE, text=True, timeout=60, **how).stdout


def complete_in_bash(script, line):
    words = re.findall(r"[:=]+|[^ :=]+|(?<= )$", line)  # as bash divides a line
    return output_of("bash", "-c", BASH, script, line, *words).split()


def check_each_shell(bash, zsh, fish):
    """Takes the paths of the scripts. zsh finds its script in fpath, under the name _thebes, and also sources it."""
    for line, word in COMPLETED:
        assert word in complete_in_bash(bash, line), line
        rows = output_of("fish", "--no-config", "-c", f"source {fish}; complete -C '{line}'").splitlines()
        assert word in [row.split("\t")[0].rstrip("/") for row in rows], line
        for setup in (f"fpath=({zsh.parent} $fpath); compinit -u -D", f"compinit -u -D; source <(cat {zsh})"):
            assert word in output_of("zsh", "-f", "-c", ZSH, "zsh", setup, line, word, env={**os.environ, "TERM": "dumb"}), line
