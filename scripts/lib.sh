# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
#
# Functions for all scripts: run a step and print one line with its times and log file, and build. packages.sh and tools.sh install things.
#
#   step "sanitized build" preset_build dev     ->  [ 3] sanitized build ........ ok     41 s,   78 s CPU   build/log/03-sanitized-build.log
#
# If a step fails, the end of its log is shown, and the script continues with the steps that do not depend on it.

set -o nounset -o pipefail
unset CDPATH # with it, cd prints the folder

CALLER_DIR=$PWD
ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
BUILD=$ROOT/build
LOGS=$BUILD/log
TOOLS=$BUILD/tools
VENV=$BUILD/venv
PASSWORD_PROMPT=$BUILD/.password-prompt # exists while sudo waits for a password
cd "$ROOT" || exit 1

STEP_NUMBER=0
STEPS_PASSED=0
STEPS_FAILED=0
STEP_FAILURES=()
STEPS_CPU_SECONDS=0
CLOSING_LINES=()
declare -A TEST_COUNTS=() # by outcome: passed, failed, skipped

say() { printf '%s\n' "$*"; }
die() { printf 'error: %s\n' "$*" >&2; exit 1; }
has_command() { command -v "$1" >/dev/null 2>&1; }

cores() { nproc 2>/dev/null || echo 2; }

mkdir -p "$LOGS" "$TOOLS/bin" 2>/dev/null && [ -w "$LOGS" ] || die "cannot write to $BUILD: use a checkout that belongs to you"

. "$ROOT/scripts/packages.sh"
. "$ROOT/scripts/tools.sh"

# ---- steps ----

# timed FILE COMMAND...: runs the command, and writes its seconds by the clock and of processor time to FILE.
timed() (
	local file=$1 TIMEFORMAT='%R %U %S' LC_NUMERIC=C status
	shift
	exec 3>&2
	{ time { ("$@") 2>&3 3>&-; }; } 2>"$file.new"
	status=$?
	tail -n 1 "$file.new" | tr , . | LC_ALL=C awk '{ printf "%.0f %.0f\n", $1, $2 + $3 }' >"$file" && rm "$file.new"
	return $status
)

step_title() {
	printf '[%2s] %s ' "$1" "$2"
	printf '%*s ' $((38 - ${#2})) '' | tr ' ' '.'
}

# Chooses the number and the log of the next step.
step_begin() {
	rm -f "$PASSWORD_PROMPT"
	STEP_NUMBER=$((STEP_NUMBER + 1))
	STEP_LOG=$LOGS/$(printf '%02d-%s.log' "$STEP_NUMBER" "$(printf '%s' "$1" | tr -cs 'a-zA-Z0-9\n' '-')")
}

# progress_show NAME LOG: prints the last count in the log of ninja, ctest, pytest or our runners, until it is killed. A terminal gets one line that
# changes, anything else a line each minute.
progress_show() {
	local started=$SECONDS pause=60 end='\n' count
	if [ -t 1 ]; then pause=2 end='\033[K\r'; fi
	exec 8<> <(:) # waiting for this pipe leaves no process behind
	while ! read -r -t $pause -u 8 && kill -0 $$ 2>/dev/null; do
		if [ -e "$PASSWORD_PROMPT" ]; then continue; fi
		count=$(tail -c 20000 "$2" | grep -aoE '^\[? *[0-9]+/[0-9]+[] ]|\[ *[0-9]+%\]$' | tail -n 1 | tr -d '[] ')
		printf '%s       %4d s  %s%b' "$(step_title '' "$1")" $((SECONDS - started)) "$count" "$end"
	done
}

# progress_stop PID: after any other signal, a process that has just begun would run the script's trap.
progress_stop() { disown "$1" && kill -KILL "$1"; }

# step_end NUMBER NAME LOG STATUS: prints the step's line, and records its result.
step_end() {
	local log=${3#"$ROOT"/} status=$4 result=ok seconds=0 processor=0
	read -r seconds processor <"$3.time" && rm "$3.time"
	STEPS_CPU_SECONDS=$((STEPS_CPU_SECONDS + processor))
	if [ "$status" -eq 0 ]; then
		STEPS_PASSED=$((STEPS_PASSED + 1))
	else
		STEPS_FAILED=$((STEPS_FAILED + 1)) result=FAILED
		STEP_FAILURES+=("$2 (exit $status): $log")
	fi
	printf '%s %-6s%4d s, %4d s CPU   %s\n' "$(step_title "$1" "$2")" $result "$seconds" "$processor" "$log"
	if [ "$status" -ne 0 ]; then tail -n 40 "$log" | sed 's/^/      | /'; fi
	return "$status"
}

# step NAME COMMAND [ARG...]: runs the command with its output in a log file, prints one line and records the result. Returns the command's status.
step() {
	local name=$1 watcher status
	shift
	step_begin "$name"
	progress_show "$name" "$STEP_LOG" &
	watcher=$!
	timed "$STEP_LOG.time" "$@" >"$STEP_LOG" 2>&1 </dev/null
	status=$?
	progress_stop $watcher
	step_end "$STEP_NUMBER" "$name" "$STEP_LOG" $status
}

# step_beside NAME COMMAND [ARG...]: starts a step that runs beside the next ones, until step_join. It must not ask for a password.
step_beside() {
	step_begin "$1"
	set -m # a process group of its own, which an interrupt of the script ends
	timed "$STEP_LOG.time" "${@:2}" >"$STEP_LOG" 2>&1 </dev/null &
	set +m
	BESIDE=($! "$STEP_NUMBER" "$1" "$STEP_LOG")
	trap 'kill -- "-${BESIDE[0]}"' EXIT
}

step_join() {
	local watcher status
	progress_show "${BESIDE[@]:2}" &
	watcher=$!
	wait "${BESIDE[0]}"
	status=$?
	trap - EXIT
	progress_stop $watcher
	STEP_LOG=${BESIDE[3]}
	step_end "${BESIDE[@]:1}" $status
}

# closing_lines NAME PATTERN [COUNT]: saves the last matching lines of the last step's log; they are printed again at the end.
closing_lines() {
	local line
	while IFS= read -r line; do
		CLOSING_LINES+=("$1: $line")
	done < <(sed 's/\x1b\[[0-9;]*m//g' "$STEP_LOG" | grep -aE "$2" | tail -n "${3:-1}")
}

# steps_report: prints the saved lines and the outcome. Fails if a step has failed.
steps_report() {
	local line
	say
	say "Summary, after $((SECONDS / 60)) min $((SECONDS % 60)) s ($STEPS_CPU_SECONDS s of CPU time):"
	for line in "${CLOSING_LINES[@]}"; do say "  $line"; done
	for line in "${STEP_FAILURES[@]}"; do say "  failed: $line"; done
	say
	if [ ${#TEST_COUNTS[@]} -gt 0 ]; then
		say "tests: ${TEST_COUNTS[passed]:-0} passed, ${TEST_COUNTS[failed]:-0} failed, ${TEST_COUNTS[skipped]:-0} skipped"
	fi
	say "stages: $STEPS_PASSED passed, $STEPS_FAILED failed"
	[ "$STEPS_FAILED" -eq 0 ]
}

# ---- build ----

# With CCACHE_DEPEND a first build preprocesses each file once, not twice.
export CCACHE_BASEDIR=$ROOT CCACHE_NOHASHDIR=1 CCACHE_COMPILERCHECK=content CCACHE_DEPEND=1
if ! [ -w "${HOME:-}" ]; then export CCACHE_DIR=${CCACHE_DIR:-$BUILD/ccache}; fi

# preset_configure PRESET [OPTION...]: ninja repeats the configuration by itself, except after a change of the presets. The old cache is discarded,
# because it can hold the flags of a failed attempt, or the paths of the checkout from which this one was copied.
preset_configure() {
	local preset=$1 options=("${@:2}") stamp=$BUILD/$1/.configured wanted
	if has_command ccache; then options+=(-DCMAKE_C_COMPILER_LAUNCHER=ccache); fi
	if [[ $(system_name) != debian-* ]]; then options+=(-DTHEBES_WERROR=OFF); fi # an untested compiler may have further warnings
	wanted="$ROOT ${options[*]} $(sha256sum <CMakePresets.json)"
	if [ "$(cat "$stamp" 2>/dev/null)" = "$wanted" ]; then return 0; fi
	cmake --fresh --preset "$preset" "${options[@]}" && say "$wanted" >"$stamp"
}

# preset_build PRESET [TARGET...]: waits while another script builds this preset.
preset_build() (
	local preset=$1
	shift
	mkdir -p "$BUILD" && exec 9>"$BUILD/.$preset.lock" && flock 9 && preset_configure "$preset" || return 1
	cmake --build "$BUILD/$preset" --parallel "$(cores)" ${1:+--target "$@"} -- -k 0 # later stages must not run old binaries
)

fuzz_targets() { find "$BUILD/fuzz/tests/fuzz" -maxdepth 2 -name 'fuzz_*' -type f -executable | sort; }

source_version() { sed -n 's/^set(THEBES_VERSION \([^)]*\)).*/\1/p' CMakeLists.txt; }

# release_commit VERSION: prints the commit of that release.
release_commit() {
	awk -v version="$1" '$1 == version && $3 != "-" { print $3 }' "$ROOT/scripts/releases.txt" | grep . || die "scripts/releases.txt has no release $1"
}

# release_build VERSION BINARY: builds a release from the history of the repository, unless that file exists.
release_build() {
	local commit binary=$2 source=$BUILD/previous/source
	commit=$(release_commit "$1") || return 1
	if [ -x "$binary" ]; then say "up to date"; return 0; fi
	packages_install libmosquitto-dev || return 1 # for the MQTT connector of 0.2.0
	rm -rf "$source" && mkdir -p "$source" "$(dirname "$binary")" && git archive "$commit" | tar -x -C "$source" || return 1
	(cd "$source" && cmake --preset release -DCMAKE_INTERPROCEDURAL_OPTIMIZATION=OFF -DCMAKE_C_FLAGS_RELEASE='-Og -w -DXXH_NO_INLINE_HINTS' &&
		cmake --build --preset release --parallel "$(cores)" --target thebes) || return 1
	mv "$source/build/release/thebes" "$binary" && rm -rf "$source"
}

# ---- checks that are not repeated ----

# check_changed_files NAME SETTINGS COMMAND FILE...: runs COMMAND, which checks each file alone, on the files that have not passed it with their
# present content. A change of the file SETTINGS repeats all.
check_changed_files() {
	local passed=$BUILD/checked/$1 settings=$2 command=$3 sums
	shift 3
	passed=$passed-$({ say "$command" && cat "$settings"; } | sha256sum | cut -c 1-16)
	mkdir -p "$BUILD/checked" && touch "$passed" && sums=$(sha256sum -- "$@") || return 1
	# shellcheck disable=SC2086 # the command has words
	{ grep -vxFf "$passed" <<<"$sums" || :; } | cut -c 67- | xargs -r -d '\n' -P "$(cores)" -n 100 $command && say "$sums" >"$passed"
}

# check_unless_passed NAME HASH COMMAND...: runs the command, unless it has passed with this hash of its inputs.
check_unless_passed() {
	local passed=$BUILD/checked/$1
	if [ "$(cat "$passed" 2>/dev/null)" = "$2" ]; then say "$1: passed before with the same inputs"; return 0; fi
	"${@:3}" && mkdir -p "$BUILD/checked" && say "$2" >"$passed"
}

hash_of() { sha256sum -- "$@" | sha256sum; }
