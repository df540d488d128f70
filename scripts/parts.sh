# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2034 # scripts/lib.sh uses STEP_NUMBER
#
# The gate of a release, `scripts/test --full`. Each part builds and installs what it needs, and does a fixed amount of work. A part that passes is
# recorded with the hash of its inputs, and does not run again until one of them changes.

# A cache with one line for each part that has run: "NAME HASH SECONDS s, COMMIT", or "NAME failed HASH".
PASSED_PARTS=$BUILD/passed-parts
# The tests check only whether THEBES_TEST_FULL is set, not its value.
GATE_SIZES=(THEBES_TEST_FULL=1 THEBES_DURABILITY_RUNS=8 THEBES_DAMAGE_TIMES=2)
# A part stays due if it skipped a case for a reason like these, which lie in the machine.
MACHINE_SKIPS='^skipped [0-9]+: .*(root|namespace|control groups|IPv6|missing|not installed|SeaweedFS|Keycloak|lacks commit|some faults|open files)'

# These files of tests/e2e belong to parts of their own, and not to that of their folder.
E2E_APART=(cluster/test_chaos.py storage/test_{damage,durability}.py schemas/test_hostile_schemas.py
	deployment/test_{release,tarball,containers,systemd,debian_13}.py)
# The cases under ThreadSanitizer: threads, checkpoints, and a node that leaves.
E2E_THREADS=(core/test_io_threads.py storage/test_{restart,slow_blocks,erase}.py cluster/test_members.py)

modules() { printf 'module:%s ' "$@"; }

# Prints one line for each part: its name; the function part_… that runs it, with its arguments; its inputs, as scripts/hash-inputs reads them.
parts_table() {
	local folder path apart store
	store=$(modules io log raft stream consumer station catalogue)
	say "unit; unit; src/ include/ tests/unit/ tests/sim/ tests/wire/ tests/fuzz/ tests/check.h"
	say "seeds; sims gate; tests/sim/ scripts/run-sims src/storage/ $(modules io task flow mirror tier region mqtt mqtt_store alert)"
	say "bugs; sims bugs; tests/sim/ scripts/run-sims include/base/thebes/fault.def src/storage/ $(modules task flow mirror tier region mqtt mqtt_store alert)"
	for folder in $(git ls-files -co --exclude-standard -- 'tests/e2e/*/test_*.py' | cut -d / -f 3 | sort -u); do
		apart=$(for path in "${E2E_APART[@]}"; do [[ $path != $folder/* ]] || printf ' -e2e:%s' "$path"; done)
		say "e2e-$folder; e2e $folder; e2e:$folder$apart $(e2e_further_inputs "$folder")"
	done
	say "durability; optimised storage/test_durability.py; e2e:storage/test_durability.py tests/e2e/powercut/ tests/e2e/go/ tests/e2e/node/ $store"
	say "damage; optimised storage/test_damage.py; e2e:storage/test_damage.py $store"
	say "chaos; optimised cluster/test_chaos.py; e2e:cluster/test_chaos.py tests/chaos/ $store $(modules routes peer relay membership)"
	say "hostile; hostile; e2e:schemas/test_hostile_schemas.py tests/e2e/hostile/ $(modules schema registry)"
	say "high-sequences; high_sequences; src/ include/ tests/e2e/features.toml $(grep -oP '"\K\w+/test_\w+\.py(?=::)' tests/e2e/features.toml | sort -u | sed 's/^/e2e:/' | xargs)"
	say "threads; threads; ${E2E_THREADS[*]/#/e2e:} tests/tsan.supp tests/unit/base/io/ tests/unit/base/net/ tests/unit/storage/log/ $(modules io net log)"
	say "arm64; arm64; scripts/run-arm64 cmake/arm64.cmake $(modules base cipher log backup wire)"
	say "reference; reference; tests/reference/ module:schema"
	say "debian-13; optimised deployment/test_debian_13.py; e2e:deployment/test_debian_13.py scripts/quickstart scripts/packages.sh cmake/ $(modules io http raft)"
	say "containers; optimised deployment/test_containers.py deployment/test_systemd.py; e2e:deployment/test_containers.py e2e:deployment/test_systemd.py \
		Dockerfile .dockerignore cmake/ packaging/ src/main $(modules node worker)"
	say "files; files; e2e:deployment/test_release.py e2e:deployment/test_tarball.py src/ include/ packaging/ cmake/ scripts/release Dockerfile \
		CMakeLists.txt CHANGELOG.md conf/ console/ helm/ tests/e2e/features.toml"
	say "counts; counts; tests/bench/count src/ include/ cmake/ tests/e2e/support/harness.py tests/e2e/support/plain_client.py tests/e2e/support/read_back.py"
	say "bench; bench; tests/bench/ tests/e2e/support/read_back.py tests/e2e/go/firehose/ tests/e2e/connectors/brokers.py tests/e2e/connectors/connector_tools.py \
		$(modules io net wire router client auth quota log raft stream consumer station)"
}

# Prints the inputs of a folder that do not follow from tests/e2e/features.toml.
e2e_further_inputs() {
	case $1 in
	backup) say tests/e2e/go/ tests/e2e/stores/backups/ ;;
	cluster) say tests/e2e/cluster/async_nats/ tests/e2e/{go,node}/ "$(modules stream consumer station catalogue jetstream)" ;;
	console) say console/ tests/e2e/{node,sign_in}/ ;;
	core) say tests/e2e/{go,node}/ "$(modules base)" ;;
	deployment) say helm/ terraform/ compose. packaging/ examples/ tests/e2e/stores/ scripts/releases.txt ;;
	interface) say include/base/thebes/operations "$(modules cli web conf monitor)" ;;
	model) modules stream consumer station flow mirror region tier mqtt mqtt_store backup membership ;;
	monitoring) say monitoring/ "$(modules journey)" ;;
	mqtt) say tests/e2e/mqtt/{rumqttc,scenarios}/ tests/e2e/hostile/shifted_clock.c ;;
	remedies) modules cli monitor stations backup log raft catalogue ;;
	scripts) say scripts/{list-changed,hash-inputs,run-tidy,check-features,lib.sh,packages.sh,parts.sh,quickstart,soak,test} .gitattributes tests/bench/count ;;
	storage) say tests/e2e/powercut/ tests/e2e/stores/missing/ ;;
	streams) modules api jetstream ;;
	flows) modules local ;;
	esac
}

# Prints the name of each part with its inputs. The settings of the build and of the gate, and the part's own function, count too; the version does not.
parts_inputs() {
	local name call inputs settings text
	settings="$(grep -v '^set(THEBES_VERSION' CMakeLists.txt) ${GATE_SIZES[*]} $NOT_SANITIZED $PREVIOUS_RELEASE"
	while IFS=';' read -r name call inputs; do
		call=${call# }
		text=$({ say "$settings $call" && declare -f "part_${call%% *}"; } | tr -d ' ' | cksum | tr ' ' -)
		say "$name $inputs CMakePresets.json cmake/modules.cmake tests/CMakeLists.txt text:$text"
	done < <(parts_table)
}

# Prints the name of each part, its hash, and "passed" with the time and the commit of that run, or "due".
parts_states() {
	local name hash hashes record
	hashes=$(parts_inputs | scripts/hash-inputs) || return 1
	while read -r name hash; do
		if record=$(grep -s "^$name $hash " "$PASSED_PARTS"); then say "$name $hash passed ${record#* * }"; else say "$name $hash due"; fi
	done <<<"$hashes"
}

parts_list() { parts_states | awk '{ name = $1; $1 = $2 = ""; printf "%-16s%s\n", name, $0 }'; }

parts_check() {
	local name
	for name in "$@"; do
		grep -q "^$name;" <<<"$(parts_table)" || die "there is no part $name: scripts/test --parts lists them"
	done
}

# part_record NAME [LINE]: replaces the record of a part, or removes it.
part_record() {
	{ grep -sv "^$1 " "$PASSED_PARTS"; [ $# -eq 1 ] || say "$1 $2"; } | LC_ALL=C sort >"$PASSED_PARTS.new"
	mv "$PASSED_PARTS.new" "$PASSED_PARTS"
}

# parts_export FILE: writes the records of the parts that have passed with their present inputs.
parts_export() {
	local states
	states=$(parts_states) || exit 1
	sed -n 's/ passed / /p' <<<"$states" >"$1" || die "cannot write $1"
	say "parts exported: $(grep -c ' passed ' <<<"$states")"
}

# parts_import FILE: adds the exported records that match the present inputs. A pass elsewhere does not cancel a failure here.
parts_import() {
	local states name hash record
	if [ ! -f "$1" ] || [ ! -r "$1" ]; then die "cannot read $1"; fi
	if grep -qvxE '[a-z0-9_-]+ [0-9a-f]+ [0-9]+ s, [0-9a-f]+' "$1"; then die "$1 was not written by scripts/test --export"; fi
	states=$(parts_states) || exit 1
	while read -r name hash record || [ -n "$name" ]; do
		if ! grep -q "^$name $hash " <<<"$states"; then
			say "part $name: ignored, because its inputs differ"
		elif grep -qsx "$name failed $hash" "$PASSED_PARTS"; then
			say "part $name: ignored, because it has failed here"
		else
			part_record "$name" "$hash $record" || exit 1
			say "part $name: imported"
		fi
	done <"$1"
}

# part_run NAME: records the hash from the part's start, so that a change meanwhile leaves the part due.
part_run() {
	local name=$1 hash call started=$SECONDS failed_before=$STEPS_FAILED commit
	read -r -a call < <(parts_table | grep "^$name;" | cut -d ';' -f 2)
	hash=$(parts_states | awk -v name="$name" '$1 == name { print $2 }') || exit 1
	commit=$(git rev-parse --short=8 HEAD)
	say "part $name"
	LOGS=$BUILD/log/$name STEP_NUMBER=0
	rm -rf "$LOGS" && mkdir "$LOGS"
	"part_${call[0]}" "${call[@]:1}"
	if [ "$STEPS_FAILED" -gt "$failed_before" ]; then
		part_record "$name" "failed $hash"
		CLOSING_LINES+=("part $name: FAILED, $((SECONDS - started)) s")
	elif grep -qE "$MACHINE_SKIPS" "$LOGS"/*.log; then
		part_record "$name"
		CLOSING_LINES+=("part $name: incomplete, because this machine cannot run all of its cases")
	else
		part_record "$name" "$hash $((SECONDS - started)) s, $commit"
		CLOSING_LINES+=("part $name: passed, $((SECONDS - started)) s")
	fi
}

# parts_run AGAIN [NAME...]: runs these parts, or all. Leaves out those that have passed, unless AGAIN is set.
parts_run() {
	local again=$1 states name state
	shift
	export "${GATE_SIZES[@]}"
	states=$(parts_states) || exit 1
	while read -r -u 6 name _ state _; do
		if [ $# -gt 0 ] && [[ " $* " != *" $name "* ]]; then continue; fi
		if [ "$state" = due ] || [ -n "$again" ]; then part_run "$name"; else say "part $name has passed with these inputs"; fi
	done 6<<<"$states"
	CLOSING_LINES+=("parts that are due: $(parts_states | awk '$3 == "due" { print $1 }' | xargs | grep . || say none)")
}

# ---- the parts ----

release_step() { step "optimised build" preset_build release all simulators thebes-next-level; }
dev_step() { step "sanitized build" preset_build dev all thebes-next-level; }
tools_step() { step "clients and servers" tools_install "$@"; }

# For the parts that test a clone of the last commit.
is_committed() { ! git status --porcelain | grep .; }
committed_step() { step "all changes are committed" is_committed; }

# ThreadSanitizer, qemu and the sweeps of damage are too slow for the full size of the tests.
at_default_size() {
	unset THEBES_TEST_FULL
	"$@"
}

# Includes the stories of the simulator under the sanitizers. The complete sweeps of damage belong to scripts/soak.
part_unit() {
	dev_step || return
	THEBES_SIM_TIMES=2 ctest_step "unit tests, wire tests, stories" run_ctest dev --exclude-regex '^unit_log_(state_)?damage$'
	ctest_step "samples of damage" at_default_size run_ctest dev --tests-regex '^unit_log_(state_)?damage$'
}

part_sims() { release_step && sims_step "$1"; }

# part_e2e FOLDER: each of its cases once, sanitized where possible.
part_e2e() {
	local tests=("$1" "${E2E_APART[@]/#/--ignore=}")
	release_step && dev_step && tools_step bulk "$1" || return
	if [ "$1" = deployment ]; then committed_step || return; fi
	previous_step THEBES_PREVIOUS_BIN "$PREVIOUS_RELEASE" "$1"
	previous_step THEBES_LEVEL_4_BIN 0.1.0-level4 "$1"
	previous_step THEBES_LEVEL_5_BIN 0.2.0 "$1"
	previous_step THEBES_LEVEL_6_BIN 0.3.0 "$1"
	pytest_step "end to end, sanitized" run_pytest dev "not $NOT_SANITIZED" "${tests[@]}"
	pytest_step "end to end, optimised" run_pytest release "$NOT_SANITIZED" "${tests[@]}"
}

# previous_step VARIABLE VERSION FOLDER: builds that release if a test in FOLDER reads the variable, and names its binary there.
previous_step() {
	local variable=$1 version=$2
	if [ -n "${!variable:-}" ] || ! grep -rqs --include '*.py' "$variable" "tests/e2e/$3"; then return 0; fi
	export "$variable=$BUILD/previous/$version/thebes"
	step "build of $version" release_build "$version" "${!variable}"
}

# part_optimised FILE...: the sanitized build is for the planted bug of tests/chaos.
part_optimised() {
	release_step && dev_step && tools_step || return
	pytest_step "end to end, optimised" run_pytest release '' "$@"
}

# At its full size the file would take hours under the sanitizers.
part_hostile() {
	part_optimised schemas/test_hostile_schemas.py
	pytest_step "end to end, sanitized" at_default_size run_pytest dev "not $NOT_SANITIZED" schemas/test_hostile_schemas.py
}

# The cases of all features with streams that begin above 2^32, as old ones do. A package would have the ordinary binary.
part_high_sequences() {
	step "optimised build" preset_build release thebes-high-sequences thebes-next-level && tools_step || return
	E2E_PROGRAM=thebes-high-sequences pytest_step "features" at_default_size run_pytest release "feature and not install"
}

part_threads() {
	step "build with ThreadSanitizer" preset_build tsan thebes tests/unit/{base/io,base/net,storage/log}/all && tools_step || return
	ctest_step "unit tests" at_default_size tsan_ctest --tests-regex '^unit_(io|net|log)_' --exclude-regex '_damage$'
	pytest_step "end to end" at_default_size tsan_pytest "${E2E_THREADS[@]}"
}

# Checksums, ciphers and formats.
part_arm64() {
	ctest_step "arm64, under qemu" at_default_size scripts/run-arm64 base/base base/cipher base/wire storage/backup storage/log -- \
		--tests-regex '^unit_(base_|cipher|wire_|backup_|log_(record|segment|block|identity|meta|state_batch)$)'
}

reference_run() {
	venv_make tests/reference/requirements.txt "$BUILD/reference-venv" && preset_build dev schema_probe &&
		THEBES_PROBE=$BUILD/dev/tests/reference/schema_probe THEBES_REFERENCE_TIMES=${THEBES_REFERENCE_TIMES:-2} \
			"$BUILD/reference-venv/bin/pytest" tests/reference -q -p no:cacheprovider --color=no --show-capture=stdout
}
part_reference() { pytest_step "schema types against their libraries" reference_run; }

# The files of a release, and the cases of all features with the binary that they contain.
part_files() {
	committed_step || return
	step "build of the package" preset_build package all thebes-next-level && tools_step || return
	pytest_step "features" at_default_size run_pytest package feature
	pytest_step "files of a release" run_pytest package '' deployment/test_{release,tarball}.py
}

# Fails if the instructions or system calls for a message have grown by 5 %.
part_counts() {
	step "build of the package" preset_build package thebes && step "valgrind" tool_valgrind || return
	with_closing_lines '^counts:|FAILED|no record' 20 "instructions and system calls" tests/bench/counts
}

# Shows that the benchmarks run. A missed target is printed, and does not fail.
part_bench() {
	release_step && dev_step && tools_step || return
	with_closing_lines '^targets:' 1 "comparison with nats-server" tests/bench/compare --quick
	with_closing_lines 'MISSED' 20 "limits on time" "$VENV/bin/python" tests/bench/limits --quick
	with_closing_lines '^targets:' 1 "noisy neighbours" tests/bench/quotas --quick
	with_closing_lines '^targets:' 1 "job queues" "$VENV/bin/python" tests/bench/jobs --quick
}
