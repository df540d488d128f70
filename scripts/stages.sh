# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2034 # scripts/test uses the variables
#
# What scripts/test, the parts of its gate and scripts/soak share: functions for `step`, and steps with their closing lines.

export THEBES_E2E_REQUIRE=jetstream THEBES_DURABILITY_RUNS=1
# The check of the one-definition rule is for C++, and takes a third of the start of a sanitized process.
export ASAN_OPTIONS=${ASAN_OPTIONS:-abort_on_error=1:detect_leaks=1:detect_odr_violation=0} UBSAN_OPTIONS=${UBSAN_OPTIONS:-print_stacktrace=1}

PACKAGES_CHECKS=(clang-22:clang-22 clang-format-14:clang-format-14 clang-tidy-22:clang-tidy-22 shellcheck:shellcheck nodejs:node npm:npm)
PACKAGES_CHECKS+=(libfuse3-dev) # clang-tidy reads tests/bench/slow_disk.c

# CMake looks for these programs. The tests that compare with nats-server expect the version of Debian 12.
stage_packages() {
	local programs=(openssl:openssl)
	if [ "$(system_name)" = debian-12 ]; then programs+=(nats-server); fi
	toolchain_require python && servers_install "${programs[@]}" && build_packages
}

# stage_lack STAGE: prints what this system lacks for the stage.
stage_lack() {
	local package
	case $1 in
	format) package=clang-format-14 ;;
	clang) package=clang-22 ;;
	tidy) package=clang-tidy-22 ;;
	e2emore | e2ethreads | e2edev | features) [ "$(system_name)" = debian-12 ] || say "the servers of Debian 12" ;;
	esac
	if [[ -n ${package:-} && -z $(packages_offered "$package:$package") ]]; then say "$package"; fi
}

stage_format() {
	local files
	mapfile -t files < <(git ls-files -co --exclude-standard -- 'src/*.[ch]' 'include/*.[ch]' 'tests/*.[ch]' 'packaging/*.[ch]')
	check_changed_files format .clang-format 'clang-format-14 --dry-run -Werror' "${files[@]}" && say "${#files[@]} files"
}

# ---- unit tests ----

# ctest_results REPORT: prints the tests that were skipped or have failed, and the counts.
ctest_results() {
	sed -En 's/^\s*<testcase name="([^"]+)".* status="(\w+)".*/\2 \1/p' "$1" | awk '
		$1 == "run" { passed++; next }
		$1 == "notrun" { skipped++; print "skipped " $2; next }
		{ failed++; print "FAILED " $2 }
		END { printf "%d passed, %d failed, %d skipped\n", passed, failed, skipped }'
}

# run_ctest PRESET OPTION...: the longest tests wait for timers, so three run for each core. tests/timed measures each.
run_ctest() {
	local status times=$LOGS/ctest-$1.txt report=$LOGS/ctest-$1.xml
	: >"$times" && : >"$report"
	THEBES_TEST_TIMES=$times ctest --test-dir "$BUILD/$1" --parallel $((3 * $(cores))) --output-on-failure --no-tests=error \
		--no-label-summary --output-junit "$report" "${@:2}"
	status=$?
	say "most processor seconds (all are in ${times#"$ROOT"/}):"
	sort -rn -o "$times" "$times" && head -n 10 "$times"
	ctest_results "$report"
	return $status
}

# tsan_ctest OPTION...
tsan_ctest() { TSAN_OPTIONS="suppressions='$ROOT/tests/tsan.supp'" run_ctest tsan --exclude-regex '^(sim|fuzz)_' --parallel "$(cores)" "$@"; }

# ---- end-to-end tests ----

# Not for the sanitized build: tests that preload a library, which the sanitizers do not allow, clients in other languages, damage, the Helm chart and
# the console, which would only repeat its other tests, the package, and tests that measure memory or need the speed.
NOT_SANITIZED='(durability or other_client or damage or chart or install or console or release)'
# tests/e2e/pytest.ini explains the marks. The default run has the cases marked smoke. CI adds the sanitized build for
# the cases of features and of changed modules, and runs the remaining light cases with the optimised build.
E2E_LIGHT='(feature or not (bulk or costly))'
E2E_CI="($E2E_LIGHT or (changed and not bulk))"
E2E_SANITIZED="(feature or (changed and not costly)) and not $NOT_SANITIZED"
E2E_CI_OPTIMISED="$E2E_CI and not smoke and not ($E2E_SANITIZED)"

e2e_processes() { echo $(($(cores) > 3 ? 12 : 4 * $(cores))); }

# run_pytest PRESET MARKS [PATH-OR-OPTION...]: runs the tests with real clients against the binary of this build. They wait for half of their time.
# Paths begin in tests/e2e. pytest exits with 5 if no test has the marks.
run_pytest() (
	local preset=$1 marks=$2 processes=${E2E_PROCESSES:-$(e2e_processes)} report=$LOGS/e2e-${E2E_REPORT:-$1}.xml pytest
	shift 2
	cd tests/e2e || return 1
	rm -f "$report"
	pytest=(env -u PYTHONDONTWRITEBYTECODE "THEBES_BIN=$BUILD/$preset/${E2E_PROGRAM:-thebes}" "$VENV/bin/pytest" "$@"
		-p no:cacheprovider)

	# Compiles the tests once. Otherwise each process would, which takes up to 20 CPU seconds.
	if [ "$processes" -gt 1 ]; then "${pytest[@]}" --collect-only >/dev/null; fi

	"${pytest[@]}" -q -rfE --color=no -n "$processes" --dist loadgroup -m "$marks" --junitxml "$report" || [ $? -eq 5 ]
)

# Each process of pytest imports all files that it is given.
stage_e2e_smoke() {
	local files
	mapfile -t files < <(scripts/check-features --files)
	run_pytest release smoke "${files[@]}"
}

stage_e2e_sanitized() {
	local files
	mapfile -t files < <({ scripts/check-features --files --ci && xargs -rn 1 <<<"$THEBES_E2E_CHANGED"; } | sort -u)
	run_pytest dev "$E2E_CI and $E2E_SANITIZED" "${files[@]}"
}

# The tests of back-pressure, of routes and other links, and of MQTT. On a server with spare cores, a busy connection is
# on an I/O thread, where every write is pending at first.
E2E_ON_THREADS=(
	cluster/test_{cluster,slow_routes}.py
	consumers/test_push.py::test_slow_subscriber_without_flow_control_is_not_cut_off
	core/test_{core,memory_shares}.py
	gateways/test_gateway_messages.py
	leaf/test_leaf_guards.py::test_a_spoke_that_does_not_read_is_closed_and_one_that_is_silent_too
	monitoring/test_links.py
	mqtt/test_mqtt_{access,cluster,habits,protocol,slow_links,stations,version_31}.py
	queues/test_leases.py::test_a_worker_that_does_not_read_its_large_batch_stays_connected
)

stage_e2e_threads() {
	THEBES_E2E_IO_THREADS=2 E2E_REPORT=threads run_pytest release 'feature or not bulk' "${E2E_ON_THREADS[@]}"
}

# tsan_pytest [PATH-OR-OPTION...]: runs tests under ThreadSanitizer; the caller sets THEBES_E2E_IO_THREADS. Reports go to files, because
# most servers are killed and so have no exit code. One test at a time: the server is so slow that clients would time out beside others.
tsan_pytest() {
	local reports=$LOGS/tsan-reports status=0
	rm -rf "$reports" && mkdir "$reports" || return 1
	E2E_PROCESSES=1 TSAN_OPTIONS="suppressions='$ROOT/tests/tsan.supp' log_path='$reports/report'" \
		run_pytest tsan "(feature or not bulk) and not $NOT_SANITIZED" "$@" || status=1
	if grep -r '' "$reports"; then status=1; fi
	return $status
}

# ---- steps with their closing lines ----

# with_closing_lines PATTERN COUNT NAME COMMAND...: returns the status of the step.
with_closing_lines() {
	local status
	step "${@:3}"
	status=$?
	closing_lines "$3" "$1" "$2"
	return $status
}

# tests_step PATTERN NAME COMMAND...: a step whose runner ends with counts, such as "3 passed, 1 failed". They are added
# to the totals. Other lines of its log that match the pattern also go into the summary.
tests_step() {
	local status counts count outcome
	with_closing_lines "$1" 40 "${@:2}"
	status=$?

	counts=$(grep -aE '^([0-9]+ [a-z]+(, )?)+( in [0-9].*)?$' "$STEP_LOG" | tail -n 1 |
		grep -oE '[1-9][0-9]* (passed|failed|skipped|errors?)')
	if [ -z "$counts" ]; then return $status; fi
	CLOSING_LINES+=("$2: ${counts//$'\n'/, }")
	while read -r count outcome; do
		if [[ $outcome == error* ]]; then outcome=failed; fi
		TEST_COUNTS["$outcome"]=$((${TEST_COUNTS[$outcome]:-0} + count))
	done <<<"$counts"
	return $status
}

TIDY_CLOSING='files|^skipped'

ctest_step() { tests_step '^(skipped|FAILED) \w+$' "$@"; }
pytest_step() { tests_step '^(skipped|costly|FAILED|ERROR) ' "$@"; }
sims_step() { tests_step '^FAILED ' "simulators: $1" scripts/run-sims "$@"; }
features_step() { with_closing_lines . 40 "features" scripts/check-features "$@"; }
tidy_step() { with_closing_lines "$TIDY_CLOSING" 1 "clang-tidy" scripts/run-tidy; }
lint_step() { with_closing_lines 'are skipped$' 1 "linters and type checkers" scripts/run-lint; }
