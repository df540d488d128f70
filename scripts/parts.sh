# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2034 # scripts/lib.sh uses STEP_NUMBER
#
# The parts of `scripts/test --full`. Each builds what it needs, and is meant to take at most 30 minutes on two cores with warm caches.

PART_SECONDS_MAX=1800
SEARCH_SECONDS=1200 # of a part that draws seeds or inputs until its time is over

# These files of tests/e2e take long, so each is a part of its own.
E2E_LONG=(cluster/test_chaos.py deployment/test_release.py deployment/test_tarball.py regions/test_region_switches.py
	schemas/test_hostile_schemas.py storage/test_damage.py storage/test_durability.py tiering/test_tier_volume.py web/test_web_openapi.py)

# Prints one line for each part: its name, then the function part_… that runs it and the arguments of that function.
parts_table() {
	local name path
	say "source source"
	divided unit 2
	divided sweep 4
	say "sweep-state sweep_state"
	for name in store nodes features bugs; do say "sim-$name sim $name"; done
	divided fuzz 3
	for name in $(git ls-files -co --exclude-standard -- 'tests/e2e/*/test_*.py' | cut -d / -f 3 | sort -u); do say "e2e-$name e2e $name"; done
	for path in "${E2E_LONG[@]}"; do
		name=$(basename "$path" .py | tr _ -)
		say "long-${name#test-} e2e $path"
	done
	say "model model"
	say "reference reference"
	divided tsan 2
	divided threads 12
	divided arm64 6
	divided bench 3
}

# divided NAME N: the parts NAME-1 to NAME-N, which call part_NAME K N.
divided() {
	local k
	for k in $(seq "$2"); do say "$1-$k $1 $k $2"; done
}

parts_list() { parts_table | cut -d ' ' -f 1; }

parts_check() {
	local name
	for name in "$@"; do
		grep -qxF -- "$name" <<<"$(parts_list)" || die "there is no part $name: scripts/test --parts lists them"
	done
}

# parts_run [NAME...]: runs these parts, or all.
parts_run() {
	local commit lines line words started seconds remark failed_before result
	# The tests check only whether THEBES_TEST_FULL is set, not its value.
	export THEBES_TEST_FULL=1 THEBES_DURABILITY_RUNS=30
	mapfile -t lines < <(parts_table)
	for line in "${lines[@]}"; do
		read -r -a words <<<"$line"
		if [ $# -gt 0 ] && [[ " $* " != *" ${words[0]} "* ]]; then continue; fi
		say "part ${words[0]}"
		LOGS=$BUILD/log/${words[0]} STEP_NUMBER=0 failed_before=$STEPS_FAILED
		rm -rf "$LOGS" && mkdir "$LOGS"
		commit=$(git describe --always --abbrev=8 --dirty --exclude '*')
		started=$SECONDS
		"part_${words[1]}" "${words[@]:2}"
		seconds=$((SECONDS - started)) remark=''
		if [ $seconds -gt $PART_SECONDS_MAX ]; then remark=", more than $PART_SECONDS_MAX: divide it in scripts/parts.sh"; fi
		result=passed
		if [ "$STEPS_FAILED" -gt "$failed_before" ]; then result=FAILED; fi
		CLOSING_LINES+=("part ${words[0]}: $result, $seconds s$remark")
		say "$(date -u +%FT%RZ) $commit ${words[0]} $result $seconds s" >>"$BUILD/log/parts.txt"
	done
}

part_source() {
	step "clang (fuzz targets, all warnings)" scripts/run-clang
	step "quickstart" scripts/quickstart --once
	THEBES_BIN=$BUILD/release/thebes source_steps # the quickstart has built it, so scripts/check-console needs no dev build
	tidy_step
}

# Includes the simulations under the sanitizers. THEBES_SIM_TIMES multiplies their seeds.
part_unit() {
	step "dev build (gcc, ASan, UBSan)" preset_build dev || return
	THEBES_SIM_TIMES=20 ctest_step "unit, wire, simulations" run_ctest dev --exclude-regex '^unit_log_damage$' --tests-information "$1,,$2"
}

# Damages every byte of a store, in two processes.
part_sweep() {
	step "dev build (gcc, ASan, UBSan)" preset_build dev unit_log_damage || return
	step "sweep of damage" sweep_run "$1" "$2"
}
# Each fork copies the page tables of the sanitizer's quarantine, so that is kept small.
sweep_run() {
	seq $((2 * $1 - 2)) $((2 * $1 - 1)) | xargs -P 2 -I{} env THEBES_DAMAGE_PART="{}/$((2 * $2))" \
		ASAN_OPTIONS="$ASAN_OPTIONS:quarantine_size_mb=16" "$BUILD/dev/tests/unit/storage/log/unit_log_damage"
}

# A process for each byte would take an hour under the sanitizers.
part_sweep_state() {
	step "sim build (optimised)" preset_build sim unit_log_state_damage || return
	step "sweep of the state store" sweep_state_run
}
sweep_state_run() { seq 0 1 | xargs -P 2 -I{} env THEBES_DAMAGE_PART={}/2 "$BUILD/sim/tests/unit/storage/log/unit_log_state_damage"; }

part_sim() {
	step "sim build (optimised)" preset_build sim tests/sim/all || return
	sims_step "$1" $SEARCH_SECONDS
}

part_fuzz() {
	local targets
	step "fuzz build" preset_build fuzz fuzz_targets || return
	mapfile -t targets < <(fuzz_targets | sed -n "$1~$2p")
	fuzz_step $SEARCH_SECONDS "${targets[@]}"
}

# part_e2e FOLDER-OR-FILE: all of its cases against the release build, and again against the sanitized one.
part_e2e() {
	local tests=("tests/e2e/$1") long
	for long in "${E2E_LONG[@]}"; do
		if [ "$long" != "$1" ]; then tests+=("--ignore=tests/e2e/$long"); fi
	done
	step "release build (LTO)" preset_build release || return
	step "dev build (gcc, ASan, UBSan)" preset_build dev thebes thebes-next-level || return
	tools_step || return
	release_step THEBES_PREVIOUS_BIN "$PREVIOUS_RELEASE" "tests/e2e/$1"
	release_step THEBES_LEVEL_4_BIN 5ba8b3bb "tests/e2e/$1"
	release_step THEBES_LEVEL_5_BIN 09fe2aa6 "tests/e2e/$1"
	pytest_step "end to end, release build" stage_e2e release '' "${tests[@]}"
	# At its full size, a long file would take hours under the sanitizers.
	pytest_step "end to end, sanitized build" sanitized_e2e "$1" "${tests[@]}"
}

tools_step() {
	if [ -n "${HAS_TOOLS:-}" ]; then return 0; fi
	step "clients and servers for the tests" stage_tools && HAS_TOOLS=1
}

# pytest exits with 5 if all tests need the release build.
sanitized_e2e() {
	if [[ $1 == *.py ]]; then unset THEBES_TEST_FULL; fi
	stage_e2e dev "not ($NOT_SANITIZED)" "${@:2}" || [ $? -eq 5 ]
}

# release_step VARIABLE COMMIT PATH: builds that release if a test in PATH reads the variable, and names its binary there.
release_step() {
	local variable=$1 commit=$2
	if [ -n "${!variable:-}" ] || ! grep -rqs --include '*.py' "$variable" "$3"; then return 0; fi
	if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then absent "build of $commit" "this clone lacks that commit"; return 0; fi
	export "$variable=$BUILD/previous/$commit/thebes"
	step "build of $commit" release_build "$commit" "${!variable}"
}

part_model() {
	step "release build (LTO)" preset_build release || return
	tools_step || return
	THEBES_MODEL_SECONDS=$SEARCH_SECONDS E2E_PROCESSES=0 pytest_step "model test" stage_e2e release '' tests/e2e/model
}

part_reference() { pytest_step "schema types against their libraries" stage_reference; }
part_tsan() { ctest_step "ThreadSanitizer" at_default_size stage_tsan --tests-information "$1,,$2"; }
part_threads() { THEBES_E2E_PART=$1/$2 pytest_step "end to end, ThreadSanitizer" at_default_size stage_e2e_tsan; }
part_arm64() { ctest_step "unit tests on arm64, under qemu" at_default_size scripts/run-arm64 --tests-information "$1,,$2"; }

# ThreadSanitizer and qemu are too slow for the full size of the tests.
at_default_size() {
	unset THEBES_TEST_FULL
	"$@"
}

part_bench() {
	step "release build (LTO)" preset_build release || return
	bench_step --part "$1/$2"
}
