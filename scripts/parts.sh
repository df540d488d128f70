# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2034 # scripts/lib.sh uses STEP_NUMBER
#
# The release gate, `scripts/test --full`. Each part does a fixed amount of work, and builds and installs whatever it
# lacks, so it can also run alone. scripts/soak runs what is too slow for the gate.

# The tests check only whether THEBES_TEST_FULL is set, not its value.
GATE_SIZES=(THEBES_TEST_FULL=1 THEBES_DURABILITY_RUNS=4 THEBES_DAMAGE_TIMES=2)
# A part is incomplete if it skipped a case for one of these reasons, which lie in the machine.
MACHINE_SKIPS='^skipped [0-9]+: .*(root|namespace|control groups|IPv6|missing|not installed|SeaweedFS|Keycloak'
MACHINE_SKIPS+='|lacks commit|some faults|open files)'

# These files of tests/e2e do not run with the rest of their folder.
E2E_APART=(cluster/test_chaos.py storage/test_{damage,durability}.py schemas/test_hostile_schemas.py
	deployment/test_{release,tarball,containers,systemd,debian_13}.py)

# Prints a line for each part: its name; its estimated minutes on two EPYC cores; the function part_… that runs it,
# with its arguments; and a description, unless the arguments are folders of tests/e2e.
parts_table() {
	cat <<'TABLE'
setup          10; setup; builds, clients, servers and earlier releases
package         8; package; scripts/release, its files, and the cases of all features with its binary
counts          1; counts; instructions and system calls per message
unit            4; unit; unit tests at full size and simulator stories, sanitized
simulators     12; simulators; more seeds of each simulator, and all planted bugs
faults          9; faults; power cuts, damaged files, network faults and 500 hostile schemas
e2e-storage    13; e2e backup consumers core model queues schemas storage streams tiering
e2e-cluster    11; e2e cluster deployment gateways leaf parity regions remedies upgrade
e2e-features    6; e2e expressions flows frameworks functions libraries memphis mqtt stan
e2e-admin      10; e2e access apply cli interface monitoring scripts web
e2e-sampled    19; e2e connectors console
high-sequences  4; high_sequences; the cases of all features with sequences above 2^32
containers      9; optimised deployment/test_containers.py deployment/test_systemd.py; the Dockerfile, and systemd
debian-13       4; optimised deployment/test_debian_13.py; the quickstart on Debian 13
TABLE
}

parts_names() { parts_table | cut -d ' ' -f 1; }

parts_list() {
	local name minutes call description total=0
	while IFS='; ' read -r name minutes call; do
		description=${call#*; }
		printf '%-15s %3d min  %s\n' "$name" "$minutes" "${description/#e2e /end to end: }"
		total=$((total + minutes))
	done < <(parts_table)

	printf '%-15s %3d min  %s\n' total $total "estimated for two cores of an AMD EPYC"
}

parts_check() {
	local name
	for name in "$@"; do
		grep -qxF -- "$name" <<<"$(parts_names)" || die "there is no part $name: scripts/test --parts lists them"
	done
}

report_skips() { printf '%s\n' "this machine cannot run all cases of the part:" "$1" && return 1; }

# part_run NAME: sets PART_RESULT, and fails unless the part has passed.
part_run() {
	local name=$1 call skips failed_before=$STEPS_FAILED LOGS=$BUILD/log/$1
	read -r -a call < <(parts_table | grep "^$name " | cut -d ';' -f 2)
	say "part $name"
	STEP_NUMBER=0 PART_RESULT=passed
	rm -rf "$LOGS" && mkdir "$LOGS"

	"part_${call[0]}" "${call[@]:1}"

	if [ "$STEPS_FAILED" -gt "$failed_before" ]; then
		PART_RESULT=FAILED
	elif skips=$(grep -hsE "$MACHINE_SKIPS" "$LOGS"/*.log); then
		PART_RESULT="INCOMPLETE, because this machine cannot run all of its cases"
		step "no case of $name is skipped" report_skips "$skips"
	fi
	[ "$PART_RESULT" = passed ]
}

# parts_run [NAME...]: runs these parts, or all, in the order of the table. A failure does not stop the later ones.
parts_run() {
	local name started results=() failed=()
	export "${GATE_SIZES[@]}"

	for name in $(parts_names); do
		if [ $# -gt 0 ] && [[ " $* " != *" $name "* ]]; then continue; fi
		started=$SECONDS
		part_run "$name" || failed+=("$name")
		results+=("$(printf 'part %-15s %5d s  %s' "$name" $((SECONDS - started)) "$PART_RESULT")")
	done

	CLOSING_LINES+=("${results[@]}")
	if [ ${#failed[@]} -gt 0 ]; then CLOSING_LINES+=("to repeat: scripts/test --full ${failed[*]}"); fi
}

# ---- builds and tools, also for scripts/soak ----

e2e_folders() { printf '%s\n' tests/e2e/*/test_*.py | cut -d / -f 3 | LC_ALL=C sort -u; }

release_make() { preset_build release all simulators thebes-next-level; }
dev_make() { preset_build dev all thebes-next-level; }
# Some tests of the optimised binary also need the sanitized one, as for the planted bug of tests/chaos.
builds_make() { release_make && dev_make; }

# Builds the earlier releases, and exports the variables that name them for the tests. A variable that is set stays.
earlier_releases_make() {
	local pair variable version
	for pair in PREVIOUS=$PREVIOUS_RELEASE UNSUPPORTED=$UNSUPPORTED_RELEASE; do
		variable=THEBES_${pair%=*}_BIN version=${pair#*=}
		if [ -n "${!variable:-}" ]; then continue; fi
		export "$variable=$BUILD/previous/$version/thebes"
		release_build "$version" "${!variable}" || return 1
	done
}

# folders_pytest PRESET MARKS FOLDER...: runs the cases of these folders, except the files that run apart.
folders_pytest() { earlier_releases_make && run_pytest "$@" "${E2E_APART[@]/#/--ignore=}"; }

at_default_size() (
	unset THEBES_TEST_FULL
	"$@"
)

# ---- the parts ----

builds_step() { step "optimised and sanitized builds" builds_make; }
tools_step() { step "clients and servers" tools_install "$@"; }

# Some tests of deployment use a clone of the last commit.
is_committed() { ! git status --porcelain | grep .; }

part_setup() {
	local folders
	mapfile -t folders < <(e2e_folders)

	step_beside "optimised and sanitized builds" builds_make
	tools_step bulk "${folders[@]}"
	step_join
	step "earlier releases" earlier_releases_make
}

# scripts/release builds the preset `package` anew. The later steps, and the part `counts`, use that build.
part_package() {
	local files=$BUILD/gate-release
	rm -rf "$files"
	step "files of a release" scripts/release "$files" || return
	step "programs for the tests" preset_build package all thebes-next-level && tools_step || return

	pytest_step "features" at_default_size run_pytest package feature
	THEBES_RELEASE_DIR=$files pytest_step "installs" run_pytest package "not soak" deployment/test_{release,tarball}.py
}

# Fails if the instructions or system calls for a message have grown by 5 %.
part_counts() {
	step "build of the package" preset_build package thebes && step "valgrind" tool_valgrind || return
	with_closing_lines '^counts:|FAILED|no record' 20 "instructions and system calls" tests/bench/counts
}

# The complete sweeps of damage belong to scripts/soak.
part_unit() {
	local sweeps='^unit_log_(state_)?damage$'
	step "sanitized build" dev_make || return

	THEBES_SIM_TIMES=2 ctest_step "unit tests, wire tests, stories" run_ctest dev --exclude-regex "$sweeps"
	ctest_step "samples of damage" at_default_size run_ctest dev --tests-regex "$sweeps"
}

part_simulators() {
	step "optimised build" release_make || return
	sims_step gate
	sims_step bugs
}

# The chaos tests run by themselves, so that no other load adds to their faults.
part_faults() {
	builds_step && tools_step || return
	THEBES_HOSTILE_CASES=500 pytest_step "power cuts, damage, hostile schemas" run_pytest release "not soak" \
		storage/test_{durability,damage}.py schemas/test_hostile_schemas.py
	pytest_step "chaos" run_pytest release "not soak" cluster/test_chaos.py
}

# part_e2e FOLDER...: the console's cases share one process, so they run beside those of another folder.
part_e2e() {
	if [[ " $* " == *" deployment "* ]]; then step "all changes are committed" is_committed || return; fi
	builds_step && tools_step bulk "$@" && step "earlier releases" earlier_releases_make || return
	pytest_step "end to end, optimised" folders_pytest release "not soak" "$@"
}

# The streams of this binary begin above 2^32, as old ones do. A package would have the ordinary binary.
part_high_sequences() {
	step "optimised build" preset_build release thebes-high-sequences thebes-next-level && tools_step || return
	E2E_PROGRAM=thebes-high-sequences pytest_step "features" at_default_size \
		run_pytest release "feature and not install"
}

# part_optimised FILE...
part_optimised() {
	step "optimised build" release_make && tools_step || return
	pytest_step "end to end, optimised" run_pytest release "not soak" "$@"
}
