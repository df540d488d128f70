# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2034 # scripts/test uses the variables
#
# The stages of scripts/test, as functions for `step`. FULL and QUICK are its options.

sources() { git ls-files -co --exclude-standard -- 'src/*.[ch]' 'include/*.[ch]' 'tests/*.[ch]' 'packaging/*.[ch]'; }

stage_packages() { packages_install "${PACKAGES_BUILD[@]}" "${PACKAGES_TEST[@]}"; }

stage_format() { sources | xargs -P "$(cores)" -n 100 clang-format-14 --dry-run -Werror && say "$(sources | wc -l) files"; }

# run_ctest PRESET OPTION...: the longest tests wait for timers, so three run for each core.
run_ctest() { ctest --test-dir "$BUILD/$1" --parallel $((3 * $(cores))) --output-on-failure --no-tests=error "${@:2}"; }

# Tests named sim_* run in the optimised build, to cover more seeds.
stage_unit() { run_ctest dev --exclude-regex "^sim_${QUICK:+|_damage\$|_hostile\$}"; }
stage_simtest() { run_ctest release --tests-regex '^sim_'; }
stage_tsan() { preset_build tsan && TSAN_OPTIONS=suppressions=$ROOT/tests/tsan.supp run_ctest tsan --exclude-regex '^sim_' --parallel "$(cores)" "$@"; }

stage_reference() {
	venv_make tests/reference/requirements.txt "$BUILD/reference-venv" && preset_build dev schema_probe &&
		THEBES_PROBE=$BUILD/dev/tests/reference/schema_probe THEBES_REFERENCE_TIMES=${THEBES_REFERENCE_TIMES:-2} \
			"$BUILD/reference-venv/bin/pytest" tests/reference -q -p no:cacheprovider --color=no --show-capture=stdout
}

stage_tools() {
	venv_make tests/e2e/requirements.txt && go_ensure && go_tool github.com/nats-io/natscli/nats "$NATS_CLI_VERSION" nats || return 1
	if [ -n "$QUICK" ]; then return 0; fi
	if [ -n "$FULL" ]; then further_tools && keycloak_install || return 1; fi
	conda_tools seaweedfs "the tests with S3" seaweedfs=4.18 && deployment_tools && driver_servers || return 1
	venv_make tests/e2e/functions/requirements.txt "$BUILD/functions-venv" || return 1
	venv_make tests/e2e/web/requirements.txt "$BUILD/openapi-venv" || return 1 # schemathesis needs a newer pytest
	browser_tools && npm_install tests/e2e/node && npm_config_ignore_scripts=true npm_install tests/e2e/stan && npm_install tests/e2e/mqtt &&
		chart_tools && prometheus_tools && peer_servers &&
		go -C tests/e2e/go test -c -o "$TOOLS/bin/nats_go_test" . &&
		go -C tests/e2e/go build -o "$TOOLS/bin/nats_go_publisher" ./publisher &&
		go -C tests/e2e/go build -o "$TOOLS/bin/nats_go_archive" ./archive &&
		go -C tests/e2e/go build -o "$TOOLS/bin/nats_go_secured" ./secured &&
		go -C examples/go build -o "$TOOLS/bin/go_example" . && memphis_sdks
}

further_tools() {
	go_tool github.com/nats-io/prometheus-nats-exporter "$NATS_EXPORTER_VERSION" prometheus-nats-exporter &&
		go_tool github.com/nats-io/nsc/v2 "$NSC_VERSION" nsc && go -C tests/e2e/monitoring/otlp_receiver build -o "$TOOLS/bin/otlp_receiver" .
}

keycloak_install() {
	local version=26.7.3 home=$TOOLS/keycloak
	if [ -e "$home/.$version" ]; then return 0; fi
	if ! has_command mvn; then say "no Maven, so the test with Keycloak is skipped"; return 0; fi
	rm -rf "$home" && mvn -q -B dependency:copy "-Dartifact=org.keycloak:keycloak-quarkus-dist:$version:tar.gz" "-DoutputDirectory=$home" &&
		tar -xzf "$home"/*.tar.gz -C "$home" --strip-components=1 || return 1
	# It would look for SSSD on the machine's bus.
	DBUS_SYSTEM_BUS_ADDRESS=unix:path=$home/no-bus "$home/bin/kc.sh" build --db dev-file && touch "$home/.$version"
}

# Playwright drives Debian's Chromium, and downloads no browser of its own.
browser_tools() {
	packages_install chromium:chromium fonts-liberation && npm_install tests/e2e/console && npm_install tests/e2e/sign_in &&
		"$VENV/bin/pip" install --quiet --disable-pip-version-check -r tests/e2e/console/requirements.txt
}

# The SDKs need older versions of the NATS clients and of protobuf, so they have environments of their own.
memphis_sdks() {
	venv_make tests/e2e/memphis/requirements.txt "$BUILD/memphis-venv" && npm_config_ignore_scripts=true npm_install tests/e2e/memphis &&
		go -C tests/e2e/memphis build -o "$BUILD/memphis-go" .
}

e2e_processes() { echo $(($(cores) > 4 ? 12 : 3 * $(cores))); }

# stage_e2e PRESET MARKS [ARGUMENT-OF-PYTEST...]: runs the tests with real clients against the binary of this build. They wait for half of their time.
stage_e2e() {
	local preset=$1 marks=$2
	shift 2
	THEBES_BIN=$BUILD/$preset/thebes "$VENV/bin/pytest" "${@:-tests/e2e}" -q -ra --durations=20 -p no:cacheprovider --color=no \
		-n "${E2E_PROCESSES:-$(e2e_processes)}" --dist loadgroup -m "$marks" --junitxml "$LOGS/e2e-$preset.xml"
}

# Runs the tests of the sanitized build with I/O threads. Reports go to files, because most servers are killed and so have no exit code. One test
# at a time: the server is so slow that clients would time out beside others.
stage_e2e_tsan() {
	local reports=$LOGS/tsan-reports status=0
	preset_build tsan thebes && stage_tools && rm -rf "$reports" && mkdir "$reports" || return 1
	E2E_PROCESSES=1 THEBES_E2E_IO_THREADS=2 TSAN_OPTIONS="suppressions=$ROOT/tests/tsan.supp log_path=$reports/report" \
		stage_e2e tsan "not ($NOT_SANITIZED) and not bulk" || status=1
	if grep -r '' "$reports"; then status=1; fi
	return $status
}

# Not for the sanitized build: tests that preload a library, which the sanitizers do not allow, clients in other languages, damage, the Helm chart and
# the console, which would only repeat its other tests, and the package, which contains the release build.
NOT_SANITIZED='durability or other_client or damage or chart or install or console'
# The default run uses one build for each test.
E2E_DEFAULT='(feature or not bulk)'
E2E_RELEASE="($NOT_SANITIZED or release) and $E2E_DEFAULT" E2E_DEV="not ($NOT_SANITIZED or release) and $E2E_DEFAULT"
# These need no clients but nats-py and the command `nats`.
E2E_QUICK=(tests/e2e/*/test_{replicas,core,auth,cluster,api,jetstream,consumers,push,restart,schemas,dead_letters,cli,cli_consume,released_stores}.py)

# ---- steps that several kinds of run share, with their closing lines ----

ctest_step() { step "$@"; closing_lines "$1" 'tests passed|Total Test time' 2; }
pytest_step() { step "$@"; closing_lines "$1" '(passed|failed|error|skipped).* in '; }
sims_step() { step "simulators" scripts/run-sims "$SIM_SECONDS" "$@"; closing_lines "simulators" '^ok |^FAILED |passed, ' 14; }
fuzz_step() { step "fuzz targets" scripts/run-fuzz "$@"; closing_lines "fuzz" 'passed, '; }
tidy_step() { step "clang-tidy" scripts/run-tidy; closing_lines "clang-tidy" 'files'; }
# The relay's source is not in the repository (docs/internals/TESTING.md). Set THEBES_RELAY to its path if you have it.
bench_step() { step "benchmark" tests/bench/compare "$@"; closing_lines "benchmark" "^targets:|of the relay's$|^relay: not given" 40; }

source_steps() {
	if wanted format; then step "format" stage_format; fi
	if wanted lint; then step "shellcheck, ruff, tsc, eslint" scripts/run-lint; fi
	if wanted rules; then step "project rules" scripts/check-rules; fi
}
