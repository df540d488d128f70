# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
#
# Functions for all scripts: run a step and print one line with its time and log file, install missing Debian packages, build, and install the tools
# for the tests (a Python venv, npm packages, Go programs) under build/.
#
#   step "dev build" build_preset dev     ->  [ 3] dev build ....................... ok      41 s   build/log/03-dev-build.log
#
# If a step fails, the end of its log is shown, and the script continues with the steps that do not depend on it.

set -o nounset -o pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
BUILD=$ROOT/build
LOGS=$BUILD/log
TOOLS=$BUILD/tools
VENV=$BUILD/venv
cd "$ROOT" || exit 1
mkdir -p "$LOGS" "$TOOLS/bin"

# The versions of clients and tools are pinned, so that a new release cannot break the tests.
NATS_CLI_VERSION=${NATS_CLI_VERSION:-v0.5.1}
# shellcheck disable=SC2034
NSC_VERSION=v2.15.0
NATS_SERVER_VERSIONS=(2.10.29 2.14.5 2.15.3)
NATS_EXPORTER_VERSION=${NATS_EXPORTER_VERSION:-v0.20.2}
HELM_VERSION=${HELM_VERSION:-v3.22.2}
KUBECONFORM_VERSION=${KUBECONFORM_VERSION:-v0.8.0}
KUBERNETES_VERSION=${KUBERNETES_VERSION:-v1.35.0} # whose objects the Helm chart is checked against
# shellcheck disable=SC2034
PREVIOUS_RELEASE=09fe2aa6 # the commit from which tests/e2e/cluster/test_released_cluster.py upgrades
GO_VERSION_MIN=1.21 # the first that fetches the toolchain a module asks for

STEP_NUMBER=0
STEPS_PASSED=0
STEPS_FAILED=0
STEP_FAILURES=()
CLOSING_LINES=()

say() { printf '%s\n' "$*"; }
die() { printf 'error: %s\n' "$*" >&2; exit 1; }
has_command() { command -v "$1" >/dev/null 2>&1; }

# step NAME COMMAND [ARG...]: runs the command with its output in a log file, prints one line and records the result. Returns the command's status.
step() {
	local name=$1 log started status
	shift
	STEP_NUMBER=$((STEP_NUMBER + 1))
	log=$LOGS/$(printf '%02d-%s.log' "$STEP_NUMBER" "$(printf '%s' "$name" | tr -cs 'a-zA-Z0-9\n' '-')")
	printf '[%2d] %s ' "$STEP_NUMBER" "$name"
	printf '%*s ' $((38 - ${#name})) '' | tr ' ' '.'
	started=$(date +%s)
	("$@") >"$log" 2>&1 </dev/null
	status=$?
	if [ $status -eq 0 ]; then
		STEPS_PASSED=$((STEPS_PASSED + 1))
		printf ' ok   %5d s   %s\n' $(($(date +%s) - started)) "${log#"$ROOT"/}"
	else
		STEPS_FAILED=$((STEPS_FAILED + 1))
		STEP_FAILURES+=("$name (exit $status): ${log#"$ROOT"/}")
		printf ' FAILED %3d s   %s\n' $(($(date +%s) - started)) "${log#"$ROOT"/}"
		tail -n 40 "$log" | sed 's/^/      | /'
	fi
	STEP_LOG=$log
	return $status
}

# absent NAME REASON: prints a line for a stage that the tree has no files for. Call it only if the files are missing, not after a failure.
absent() {
	printf '[ -] %s ' "$1"
	printf '%*s ' $((38 - ${#1})) '' | tr ' ' '.'
	printf ' absent         %s\n' "$2"
}

# closing_lines NAME PATTERN [COUNT]: saves the last matching lines of the last step's log; they are printed again at the end.
closing_lines() {
	local line
	while IFS= read -r line; do
		CLOSING_LINES+=("$1: $line")
	done < <(sed 's/\x1b\[[0-9;]*m//g' "$STEP_LOG" | grep -E "$2" | tail -n "${3:-1}")
}

# ---- Debian packages ----

as_root() {
	if [ "$(id -u)" -eq 0 ]; then "$@"; else sudo -n "$@" || sudo "$@"; fi
}

APT_WAIT_SECONDS=1800

# apt_get ARG...: runs apt-get as root, and waits while another program holds one of its locks. apt itself can wait only for those of dpkg.
apt_get() {
	local out status deadline=$((SECONDS + APT_WAIT_SECONDS))
	while :; do
		out=$(as_root env LC_ALL=C DEBIAN_FRONTEND=noninteractive apt-get -q -o DPkg::Lock::Timeout=$APT_WAIT_SECONDS "$@" 2>&1)
		status=$?
		if [ $status -eq 0 ] || [[ $out != *"Could not get lock"* ]] || [ $SECONDS -ge $deadline ]; then break; fi
		grep -m 1 "Could not get lock" <<<"$out" | sed 's/^E: /waiting for apt: /'
		sleep 3
	done
	say "$out"
	return $status
}

# packages_missing LINE...: prints missing packages. A line is "package" or "package:command"; a package is not missing if its command exists.
packages_missing() {
	local line package command
	for line in "$@"; do
		package=${line%%:*} command=${line#"$package"} command=${command#:}
		if [ -n "$command" ] && has_command "$command"; then continue; fi
		dpkg-query -W -f '${db:Status-Status}\n' "$package" 2>/dev/null | grep -qx installed || printf '%s\n' "$package"
	done
}

packages_install() {
	local missing
	has_command apt-get || die "this script installs what it needs with apt-get (Debian 12)"
	mapfile -t missing < <(packages_missing "$@")
	if [ ${#missing[@]} -eq 0 ]; then say "nothing to install"; return 0; fi
	say "installing: ${missing[*]}"
	apt_get update || return 1
	apt_get install -y --no-install-recommends "${missing[@]}"
}

PACKAGES_LIBRARIES=(
	libuv1-dev libssl-dev libraft-dev liblmdb-dev libjansson-dev liblz4-dev zlib1g-dev libpcre2-dev libxxhash-dev libcrypt-dev libsodium-dev libyaml-dev libcmocka-dev
	librdkafka-dev libpq-dev librabbitmq-dev # only their headers: workers load the libraries
)
# shellcheck disable=SC2034 # used by scripts that read this file
PACKAGES_BUILD=(gcc:gcc libc6-dev cmake:cmake ninja-build:ninja pkg-config:pkg-config ccache:ccache git:git ca-certificates node-llhttp "${PACKAGES_LIBRARIES[@]}")
# shellcheck disable=SC2034
PACKAGES_TEST=(
	clang-14:clang-14 libclang-rt-14-dev clang-format-14:clang-format-14 clang-tidy-14:clang-tidy-14
	shellcheck:shellcheck nats-server python3:python3 python3-venv nodejs:node npm:npm
	redis-tools # includes the server
	tzdata # for times of day in JWTs
	libnats-dev # for the example in C
	tinyproxy-bin:tinyproxy # for the tests of outbound proxies
	wrk:wrk # for tests/bench/web
	curl:curl # for the tutorial and the examples of the console
	iproute2:ip nftables:nft openssl:openssl # for tests/chaos and examples/cluster
	mmdebstrap:mmdebstrap lintian:lintian fish:fish zsh:zsh # for the installed package
)

# ---- build ----

export CCACHE_BASEDIR=$ROOT CCACHE_NOHASHDIR=1 CCACHE_COMPILERCHECK=content

cores() { nproc 2>/dev/null || echo 2; }

# preset_build PRESET [TARGET...]: waits while another script builds this preset.
preset_build() (
	local preset=$1 launcher=()
	shift
	mkdir -p "$BUILD" && exec 9>"$BUILD/.$preset.lock" && flock 9 || return 1
	if has_command ccache; then launcher=(-DCMAKE_C_COMPILER_LAUNCHER=ccache); fi
	cmake --preset "$preset" "${launcher[@]}" || return 1
	cmake --build "$BUILD/$preset" --parallel "$(cores)" ${1:+--target "$@"} -- -k 0 # later stages must not run old binaries
)

fuzz_targets() { find "$BUILD/fuzz/tests/fuzz" -maxdepth 2 -name 'fuzz_*' -type f -executable | sort; }

# release_build COMMIT BINARY: builds a release from the history of the repository, unless that file exists.
release_build() {
	local commit=$1 binary=$2 source=$BUILD/previous/source
	if [ -x "$binary" ]; then say "up to date"; return 0; fi
	packages_install libmosquitto-dev || return 1 # for the MQTT connector of 09fe2aa6
	rm -rf "$source" && mkdir -p "$source" "$(dirname "$binary")" && git archive "$commit" | tar -x -C "$source" || return 1
	(cd "$source" && BUILD=$source/build CCACHE_BASEDIR=$source preset_build release thebes) || return 1
	mv "$source/build/release/thebes" "$binary" && rm -rf "$source"
}

# ---- tools for the tests, from their registries ----

# install_root_make DEB: creates build/install-root.tar, a Debian 12 with only the packages that DEB depends on and those that its test uses.
install_root_make() {
	local tar=$BUILD/install-root.tar stamp=$BUILD/.install-root packages
	packages=$(dpkg-deb --field "$1" Depends | sed 's/ *([^)]*)//g; s/ //g'),man-db,systemd
	if [ -e "$tar" ] && [ "$(cat "$stamp" 2>/dev/null)" = "$packages" ]; then say "up to date"; return 0; fi
	as_root mmdebstrap --quiet --variant=essential --include="$packages" bookworm "$tar" || return 1
	say "$packages" >"$stamp"
}

# trixie_root_make: creates build/trixie-root.tar, a minimal Debian 13 with apt.
trixie_root_make() {
	local tar=$BUILD/trixie-root.tar
	if [ -e "$tar" ]; then say "up to date"; return 0; fi
	as_root mmdebstrap --quiet --variant=apt trixie "$BUILD/trixie-root.new.tar" && mv -f "$BUILD/trixie-root.new.tar" "$tar"
}

# conda_tools NAME TESTS PACKAGE...: installs packages of conda-forge in build/tools/NAME. Without micromamba it prints that TESTS are skipped.
conda_tools() {
	local prefix=$TOOLS/$1 tests=$2
	shift 2
	if [ "$(cat "$prefix/.packages" 2>/dev/null)" = "$*" ]; then say "$*: up to date"; return 0; fi
	if ! has_command micromamba; then say "no micromamba, so $tests are skipped"; return 0; fi
	rm -rf "$prefix" && micromamba create -y -q -p "$prefix" -c conda-forge "$@" && say "$*" >"$prefix/.packages"
}

# deployment_tools: installs Docker Compose, OpenTofu with two providers, and the control plane of Kubernetes. Debian 12 has none of them.
deployment_tools() {
	conda_tools deployment "the tests of Docker Compose and Terraform" docker-compose opentofu=1.11 terraform-provider-{helm,kubernetes}=3.1 kubernetes-server=1.34 etcd
}

# venv_make REQUIREMENTS [DIR]: creates a Python environment (build/venv) with exactly these packages, again if the list has changed.
venv_make() {
	local wanted=$1 venv=${2:-$VENV} python=/usr/bin/python3
	local stamp=$venv/.requirements
	[ -x $python ] || python=python3
	if cmp -s "$wanted" "$stamp"; then say "up to date"; return 0; fi
	rm -rf "$venv"
	"$python" -m venv "$venv" || return 1
	"$venv/bin/pip" install --quiet --disable-pip-version-check -r "$wanted" || return 1
	cp "$wanted" "$stamp"
}

# npm_install DIR: installs the packages of DIR/package.json (and its lock) under build/, with a copy of DIR's scripts, so that node finds them.
npm_install() {
	local from=$1 to
	to=$BUILD/$(basename "$(dirname "$from")")-$(basename "$from")
	mkdir -p "$to"
	cp "$from"/*.mjs "$to"/ || return 1
	if cmp -s "$from/package-lock.json" "$to/.installed"; then say "up to date"; return 0; fi
	cp "$from/package.json" "$from/package-lock.json" "$to"/
	(cd "$to" && npm ci --no-audit --no-fund --loglevel=error) || return 1
	cp "$from/package-lock.json" "$to/.installed"
}

go_is_new_enough() {
	has_command go || return 1
	local have
	have=$(GOTOOLCHAIN=local go env GOVERSION 2>/dev/null) || return 1
	have=${have#go}
	[ "$(printf '%s\n%s\n' "$GO_VERSION_MIN" "${have%% *}" | sort -V | head -n 1)" = "$GO_VERSION_MIN" ]
}

# go_ensure: installs Go from bookworm-backports if needed. Debian 12's Go (1.19) is too old for the tested clients; the newer one downloads the
# toolchain that a module requires through the module proxy. apt never selects backports by itself, so adding them changes no other package.
go_ensure() {
	local list=/etc/apt/sources.list.d/bookworm-backports.list mirror
	go_is_new_enough && { go version; return 0; }
	if ! [ -e $list ]; then
		mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Codename: bookworm' 2>/dev/null | head -n 1)
		[ -n "$mirror" ] || die "no Debian 12 (bookworm) source is configured for apt, cannot add its backports for Go"
		say "deb ${mirror%/} bookworm-backports main" | as_root tee $list
	fi
	apt_get update || return 1
	apt_get install -y --no-install-recommends -t bookworm-backports golang-go || return 1
	go version
}

# go_tool PACKAGE VERSION COMMAND: installs a Go program in build/tools/bin, unless this version is there. "latest" is installed every time.
go_tool() {
	local package=$1 version=$2 command=$3 stamp=$TOOLS/.$3.version
	if [ "$version" != latest ] && [ -x "$TOOLS/bin/$command" ] && [ "$(cat "$stamp" 2>/dev/null)" = "$version" ]; then
		say "$command $version: up to date"
		return 0
	fi
	GOBIN=$TOOLS/bin go install "$package@$version" || return 1
	say "$version" >"$stamp"
}

# peer_servers: installs the versions of nats-server with which the tests exchange backups.
peer_servers() {
	local version command
	for version in "${NATS_SERVER_VERSIONS[@]}"; do
		command=$TOOLS/bin/nats-server-${version%.*}
		if [ "$("$command" --version 2>/dev/null)" = "nats-server: v$version" ]; then continue; fi
		GOBIN=$TOOLS/peer go install "github.com/nats-io/nats-server/v2@v$version" || return 1
		mv "$TOOLS/peer/nats-server" "$command" || return 1
	done
}

# prometheus_tools: unpacks prometheus and promtool from Debian's package. Installing the package would start a service.
prometheus_tools() {
	local unpacked=$TOOLS/prometheus
	if [ -x "$TOOLS/bin/promtool" ]; then say "prometheus: up to date"; return 0; fi
	mkdir -p "$unpacked" && apt_get update && (cd "$unpacked" && apt-get download -q prometheus && dpkg-deb -x prometheus_*.deb .) &&
		mv "$unpacked"/usr/bin/{prometheus,promtool} "$TOOLS/bin" && rm -r "$unpacked"
}

enabled_units() { find /etc/systemd/system -path '*.wants/*' -printf '%f\n' 2>/dev/null | sort -u; }

# servers_install LINE...: like packages_install, but the packages' services start neither now nor at the next boot.
servers_install() {
	local policy=/usr/sbin/policy-rc.d is_ours='' before status unit
	before=$(enabled_units)
	if ! [ -e $policy ]; then
		is_ours=1
		printf '#!/bin/sh\nexit 101\n' | as_root tee $policy >/dev/null && as_root chmod 755 $policy || return 1
	fi
	packages_install "$@"
	status=$?
	if [ -n "$is_ours" ]; then as_root rm $policy; fi
	has_command systemctl || return $status
	for unit in $(comm -13 <(say "$before") <(enabled_units)); do as_root systemctl disable "$unit" || status=1; done
	return $status
}

# driver_servers: installs Kafka, PostgreSQL, Mosquitto and RabbitMQ, and their clients for Python. Debian has no Kafka; its jars come from Maven.
driver_servers() {
	local pom=tests/e2e/connectors/kafka-pom.xml
	servers_install postgresql-15 mosquitto mosquitto-clients rabbitmq-server default-jre-headless:java maven:mvn &&
		conda_tools postgresql-18 "the tests with PostgreSQL 18" postgresql=18 &&
		conda_tools rabbitmq-4 "the tests with RabbitMQ 4" rabbitmq-server=4.2 &&
		"$VENV/bin/pip" install --quiet --disable-pip-version-check -r tests/e2e/connectors/requirements.txt || return 1
	if cmp -s $pom "$TOOLS/.kafka.pom"; then say "kafka: up to date"; return 0; fi
	rm -rf "$TOOLS/kafka" && mvn --quiet --batch-mode --file $pom dependency:copy-dependencies -DoutputDirectory="$TOOLS/kafka" && cp $pom "$TOOLS/.kafka.pom"
}

helm_install() { go_tool helm.sh/helm/v3/cmd/helm "$HELM_VERSION" helm; }

# release_tools: installs the tools of scripts/release, except Helm.
release_tools() {
	packages_install file:file dpkg-dev mmdebstrap:mmdebstrap umoci:umoci skopeo:skopeo python3-venv &&
		venv_make packaging/release/requirements.txt "$TOOLS/release-venv"
}

# chart_tools: installs what the tests of the Helm chart need: helm, kubeconform, and the schemas of Kubernetes' objects.
chart_tools() {
	local source
	helm_install && go_tool github.com/yannh/kubeconform/cmd/kubeconform "$KUBECONFORM_VERSION" kubeconform || return 1
	source=$(go mod download -json "k8s.io/kubernetes@$KUBERNETES_VERSION" | sed -n 's/^\t"Dir": "\(.*\)",$/\1/p')
	python3 tests/e2e/kube_schemas.py "$source/api/openapi-spec/swagger.json" "$TOOLS/kube-schemas"
}
