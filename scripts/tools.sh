# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
#
# The clients, servers and root directories of the tests, for scripts/lib.sh. All come from their registries, and are installed under build/.

# The versions of clients and tools are pinned, so that a new release cannot break the tests.
NATS_CLI_VERSION=${NATS_CLI_VERSION:-v0.5.1}
NATS_SERVER_VERSION=2.15.4
NSC_VERSION=v2.16.0
NATS_EXPORTER_VERSION=${NATS_EXPORTER_VERSION:-v0.20.2}
NATS_SURVEYOR_VERSION=${NATS_SURVEYOR_VERSION:-v0.9.11}
HELM_VERSION=${HELM_VERSION:-3.19.0}
# shellcheck disable=SC2034
ACTIONLINT_VERSION=1.7.12
KUBECONFORM_VERSION=${KUBECONFORM_VERSION:-v0.8.0}
KUBERNETES_VERSION=${KUBERNETES_VERSION:-v1.35.0} # whose objects the Helm chart is checked against
# shellcheck disable=SC2034
PREVIOUS_RELEASE=0.7.0    # the version from which tests/e2e/upgrade upgrades node by node
# shellcheck disable=SC2034
UNSUPPORTED_RELEASE=0.6.0 # the newest version from which a rolling upgrade is refused

# ---- installers ----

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

# venv_make REQUIREMENTS [DIR]: creates a Python environment (build/venv) with exactly these packages.
# Creates it again if the list or the version of Python has changed, or if it was moved, which breaks its scripts.
venv_make() {
	local requirements=$1 venv=${2:-$VENV} wanted
	local stamp=$venv/.requirements
	wanted=$(python3 --version && say "$venv" && cat "$requirements") || return 1
	if [ "$(cat "$stamp" 2>/dev/null)" = "$wanted" ]; then say "up to date"; return 0; fi
	toolchain_require python && rm -rf "$venv" && python3 -m venv "$venv" || return 1
	"$venv/bin/pip" install --quiet --disable-pip-version-check -r "$requirements" || return 1
	say "$wanted" >"$stamp"
}

# npm_install DIR: installs the packages of DIR/package.json (and its lock) under build/, with a copy of DIR's scripts, so that node finds them.
npm_install() {
	local from=$1 to
	to=$BUILD/$(basename "$(dirname "$from")")-$(basename "$from")
	mkdir -p "$to"
	cp "$from"/*.mjs "$to"/ || return 1
	if cmp -s "$from/package-lock.json" "$to/.installed"; then say "up to date"; return 0; fi
	toolchain_require node || return 1
	cp "$from/package.json" "$from/package-lock.json" "$to"/
	(cd "$to" && npm ci --no-audit --no-fund --loglevel=error) || return 1
	cp "$from/package-lock.json" "$to/.installed"
}

# go_quick VERB ARG...: builds without debug data, and lets the compiler use more memory, which both take less time.
go_quick() { GOGC=400 go "$1" -gcflags="all=-dwarf=false ${GO_COMPILER_FLAGS:-}" -ldflags='-s -w' "${@:2}"; }

# unoptimised COMMAND...: for large programs whose speed does not matter.
unoptimised() { GO_COMPILER_FLAGS='-N -l' "$@"; }

# go_program FOLDER VERB FILE PACKAGE: builds a program of the repository.
go_program() (cd "$1" && go_quick "$2" -o "$3" "${@:4}")

# go_tool PACKAGE VERSION COMMAND: installs a Go program in build/tools/bin, unless this version is there. "latest" is installed every time.
go_tool() {
	local package=$1 version=$2 command=$3 stamp=$TOOLS/.$3.version
	if [ "$version" != latest ] && [ -x "$TOOLS/bin/$command" ] && [ "$(cat "$stamp" 2>/dev/null)" = "$version" ]; then
		say "$command $version: up to date"
		return 0
	fi
	GOBIN=$TOOLS/bin go_quick install "$package@$version" || return 1
	say "$version" >"$stamp"
}

# nats_server_install VERSION: installs it as nats-server-MAJOR.MINOR.
nats_server_install() {
	local command=$TOOLS/bin/nats-server-${1%.*}
	if [ "$("$command" --version 2>/dev/null)" = "nats-server: v$1" ]; then return 0; fi
	GOBIN=$TOOLS/peer go_quick install "github.com/nats-io/nats-server/v2@v$1" && mv "$TOOLS/peer/nats-server" "$command"
}

# Compiling Helm takes minutes, so that is done only without micromamba.
tool_helm() {
	if [ -x "$TOOLS/bin/helm" ] && [ "$("$TOOLS/bin/helm" version --template '{{.Version}}' | cut -d . -f 1,2)" = "v${HELM_VERSION%.*}" ]; then return 0; fi
	if has_command micromamba; then
		conda_tools helm '' "kubernetes-helm=$HELM_VERSION" && ln -sf ../helm/bin/helm "$TOOLS/bin/helm"
	else
		toolchain_require go && unoptimised go_tool helm.sh/helm/v3/cmd/helm "v$HELM_VERSION" helm
	fi
}

# release_tools: installs the tools of scripts/release, except Helm.
release_tools() {
	packages_install file:file dpkg-dev mmdebstrap:mmdebstrap umoci:umoci skopeo:skopeo &&
		venv_make packaging/release/requirements.txt "$TOOLS/release-venv"
}

# job_queue_tools SYSTEM...: builds the client of tests/bench/jobs, and installs these systems.
job_queue_tools() {
	local system
	toolchain_require go && go_program tests/bench/jobs_load build "$TOOLS/bin/jobs_load" . || return 1
	for system in "$@"; do
		case $system in
		redis) servers_install redis-tools ;;
		rabbitmq*) servers_install rabbitmq-server && tool_rabbitmq_4 ;;
		postgres) servers_install postgresql-15 ;;
		beanstalkd) servers_install beanstalkd:beanstalkd ;;
		nats) nats_server_install "$NATS_SERVER_VERSION" ;;
		esac || return 1
	done
}

# bulk_add_tools: installs Redis and BullMQ for tests/bench/bulk-add.
bulk_add_tools() { servers_install redis-tools && npm_config_ignore_scripts=true npm_install tests/bench/bulk_add; }

# slow_disk_tools: builds the device of tests/bench/slow_disk.py. The rename spares a device that is running.
slow_disk_tools() {
	local program=$TOOLS/bin/slow_disk
	packages_install libfuse3-dev e2fsprogs mount:mount && mkdir -p "$TOOLS/bin" &&
		gcc -std=gnu23 -D_GNU_SOURCE -O2 -o "$program.$$" "$ROOT/tests/bench/slow_disk.c" -lfuse3 &&
		mv "$program.$$" "$program"
}

# ---- the tools of the end-to-end tests ----

# The default run needs only these, and compiles no tools.
PACKAGES_SMOKE=(
	python3 nodejs # the default runtimes of functions
	redis-tools # includes the server
	xz-utils:xz # for the stores of released versions
	tzdata # for times of day in JWTs
	tinyproxy-bin:tinyproxy # for the tests of outbound proxies
	curl:curl openssl:openssl # for the tutorial, and the samples of the manual and the console
	chromium:chromium fonts-liberation # Playwright downloads no browser of its own
	'postgresql-15|postgresql' mosquitto rabbitmq-server
)
PACKAGES_CI=(
	jq:jq # for the samples of the manual
	libnats-dev # for the example in C
	iproute2:ip nftables:nft # for tests/chaos and examples/cluster
	libfuse3-dev e2fsprogs # for the slow disk of tests/bench
	xfsprogs:mkfs.xfs # for unit_log_state_reflink
	strace:strace # for the check of tests/e2e/powercut
	mmdebstrap:mmdebstrap file:file dpkg-dev # for the installed package
	pgbouncer mosquitto-clients
)

tool_python() {
	venv_make tests/e2e/requirements.txt || return 1
	cat tests/e2e/{connectors,console}/requirements.txt >"$VENV/.further.new"
	if cmp -s "$VENV/.further.new" "$VENV/.further"; then return 0; fi
	"$VENV/bin/pip" install --quiet --disable-pip-version-check -r "$VENV/.further.new" && mv "$VENV/.further.new" "$VENV/.further"
}

tool_node() {
	npm_install tests/e2e/console && npm_install tests/e2e/node &&
		npm_config_ignore_scripts=true npm_install tests/e2e/stan
}

# The tools that build and check the packages of libraries/.
tool_libraries() {
	venv_make libraries/python/requirements.txt "$BUILD/libraries-venv" && npm_install libraries/javascript
}

# The programs under which the libraries are tested: Flask, gunicorn, Express and Jest.
tool_library_hosts() {
	venv_make tests/e2e/libraries/requirements.txt "$BUILD/gunicorn-venv" && npm_config_ignore_scripts=true npm_install tests/e2e/libraries
}

# The tools of scripts/build-site.
tool_site() {
	packages_install git:git mkdocs mkdocs-material python3-cmarkgfm python3-pygments libjs-lunr &&
		npm_install scripts/site
}

tool_further_node() { npm_install tests/e2e/sign_in && npm_install tests/e2e/mqtt; }

tool_go() {
	local name
	toolchain_require go && unoptimised go_tool github.com/nats-io/natscli/nats "$NATS_CLI_VERSION" nats && nats_server_install "$NATS_SERVER_VERSION" || return 1
	for name in publisher archive secured worker fetcher certificates watcher; do go_program tests/e2e/go build "$TOOLS/bin/nats_go_$name" "./$name" || return 1; done
	go_program tests/e2e/go test "$TOOLS/bin/nats_go_test" -c . && go_program examples/go build "$TOOLS/bin/go_example" .
}

# The SDKs need older versions of the NATS clients and of protobuf, so they have environments of their own.
tool_memphis() {
	venv_make tests/e2e/memphis/requirements.txt "$BUILD/memphis-venv" && npm_config_ignore_scripts=true npm_install tests/e2e/memphis
}

tool_frameworks() {
	venv_make tests/e2e/frameworks/requirements.txt "$BUILD/frameworks-venv" &&
		go_program tests/e2e/frameworks/watermill build "$BUILD/watermill-worker" .
}

tool_memphis_go() { go_program tests/e2e/memphis build "$BUILD/memphis-go" .; }

# kafka_install NAME [OPTION...]: copies the jars of Kafka, which Debian lacks, from Maven to build/tools/NAME.
kafka_install() {
	local pom=tests/e2e/connectors/kafka-pom.xml home=$TOOLS/$1 wanted
	wanted="$(sha256sum <$pom) $*"
	if [ "$(cat "$home/.version" 2>/dev/null)" = "$wanted" ]; then return 0; fi
	toolchain_require java maven || return 1
	rm -rf "$home" && mvn -q -B --file $pom dependency:copy-dependencies "-DoutputDirectory=$home" "${@:2}" &&
		say "$wanted" >"$home/.version"
}

tool_kafka() { kafka_install kafka; }

# Kafka 4 refuses the SCRAM logins of Debian 12's librdkafka.
tool_older_kafka() { kafka_install kafka-3 -Dkafka.version=3.9.2; }

# Unpacks Debian's package, because installing it would start a service. Debian 13 has promtool apart.
tool_prometheus() {
	local unpacked=$TOOLS/prometheus
	if [ -x "$TOOLS/bin/promtool" ]; then return 0; fi
	mkdir -p "$unpacked" && apt_get update || return 1
	(cd "$unpacked" && apt-get download -q prometheus "$(package_choose 'promtool|prometheus')" &&
		printf '%s\n' ./*.deb | xargs -I {} dpkg-deb -x {} .) &&
		mv "$unpacked"/usr/bin/{prometheus,promtool} "$TOOLS/bin" && rm -r "$unpacked"
}

tool_seaweedfs() { conda_tools seaweedfs "the tests with S3" seaweedfs=4.18; }

# Docker Compose, OpenTofu with two providers, and the control plane of Kubernetes. Debian 12 has none of them.
tool_deployment() {
	conda_tools deployment "the tests of Docker Compose and Terraform" docker-compose opentofu=1.11 terraform-provider-{helm,kubernetes}=3.1 kubernetes-server=1.34 etcd
}

# kubeconform, and the schemas of Kubernetes' objects.
tool_kubeconform() {
	local source stamp=$TOOLS/.kube-schemas.version wanted
	go_tool github.com/yannh/kubeconform/cmd/kubeconform "$KUBECONFORM_VERSION" kubeconform || return 1
	wanted="$KUBERNETES_VERSION $(sha256sum <tests/e2e/support/kube_schemas.py)"
	if [ "$(cat "$stamp" 2>/dev/null)" = "$wanted" ]; then return 0; fi
	source=$(go mod download -json "k8s.io/kubernetes@$KUBERNETES_VERSION" | sed -n 's/^\t"Dir": "\(.*\)",$/\1/p')
	python3 tests/e2e/support/kube_schemas.py "$source/api/openapi-spec/swagger.json" "$TOOLS/kube-schemas" && say "$wanted" >"$stamp"
}

tool_older_nats() { nats_server_install 2.10.29 && nats_server_install 2.14.5; } # for tests of compatibility
tool_rabbitmq_4() { conda_tools rabbitmq-4 "the tests with RabbitMQ 4" rabbitmq-server=4.2; }
tool_newer_servers() { conda_tools postgresql-18 "the tests with PostgreSQL 18" postgresql=18 && tool_rabbitmq_4; }
tool_function_libraries() { venv_make tests/e2e/functions/requirements.txt "$BUILD/functions-venv"; }
tool_schemathesis() { venv_make tests/e2e/web/requirements.txt "$BUILD/openapi-venv"; } # it has many dependencies
tool_duckdb() { PIP_NO_DEPS=1 venv_make tests/e2e/expressions/requirements.txt "$BUILD/duckdb-venv"; } # only the files of the data sets are read
tool_package_checks() { packages_install lintian:lintian fish:fish zsh:zsh; }
tool_valgrind() { packages_install valgrind:valgrind; }
tool_nsc() { unoptimised go_tool github.com/nats-io/nsc/v2 "$NSC_VERSION" nsc; }

tool_collectors() {
	go_tool github.com/nats-io/prometheus-nats-exporter "$NATS_EXPORTER_VERSION" prometheus-nats-exporter &&
		unoptimised go_tool github.com/nats-io/nats-surveyor "$NATS_SURVEYOR_VERSION" nats-surveyor &&
		go_program tests/e2e/monitoring/otlp_receiver build "$TOOLS/bin/otlp_receiver" .
}

# rust_program FOLDER COMMAND: builds a program of the repository.
rust_program() {
	local source=$1 command=$2 name=${1##*/} wanted
	local stamp=$TOOLS/.$name.sources
	wanted=$(cat "$source"/Cargo.{toml,lock} "$source/src/main.rs" | sha256sum)
	if [ -x "$TOOLS/bin/$command" ] && [ "$(cat "$stamp" 2>/dev/null)" = "$wanted" ]; then return 0; fi
	toolchain_require rust || return 1
	cargo build --quiet --locked --manifest-path "$source/Cargo.toml" --target-dir "$TOOLS/$name" &&
		install -D "$TOOLS/$name/debug/$command" "$TOOLS/bin/$command" && say "$wanted" >"$stamp"
}

tool_rumqttc() { rust_program tests/e2e/mqtt/rumqttc rumqttc_device; }
tool_async_nats() { rust_program tests/e2e/cluster/async_nats async_nats_worker; }

tool_keycloak() {
	local version=26.7.3 home=$TOOLS/keycloak
	if [ -e "$home/.$version" ]; then return 0; fi
	toolchain_require java maven || return 1
	rm -rf "$home" && mvn -q -B dependency:copy "-Dartifact=org.keycloak:keycloak-quarkus-dist:$version:tar.gz" "-DoutputDirectory=$home" &&
		tar -xzf "$home"/*.tar.gz -C "$home" --strip-components=1 || return 1
	# It would look for SSSD on the machine's bus.
	DBUS_SYSTEM_BUS_ADDRESS=unix:path=$home/no-bus "$home/bin/kc.sh" build --db dev-file && touch "$home/.$version"
}

# Prints a line for each function tool_NAME: the name, the mark of the cases that need it (smoke for the default run, -
# for CI), and their folders in tests/e2e.
tools_table() {
	cat <<'TABLE'
python             smoke
node               smoke
libraries          smoke
memphis            smoke
prometheus         smoke
further_node       -
site               -
go                 -
memphis_go         -
frameworks         -
library_hosts      -
kafka              -
seaweedfs          -
helm               -
deployment         -
kubeconform        -
older_nats         costly  backup
older_nats         bulk    core gateways leaf
older_kafka        bulk    connectors
newer_servers      bulk    connectors
function_libraries bulk    functions
schemathesis       costly  web
duckdb             costly  expressions
package_checks     costly  deployment
valgrind           costly  scripts
async_nats         costly  cluster
nsc                bulk    access
rumqttc            bulk    mqtt
collectors         bulk    monitoring
keycloak           bulk    console
TABLE
}

# tools_install smoke: installs the tools of the default run.
# tools_install [MARK FOLDER...]: installs those of CI too, and those of the cases in these folders up to that mark
# (costly, then bulk).
tools_install() {
	local level=${1:-} debs=("${PACKAGES_SMOKE[@]}") name mark folders folder is_wanted started
	if [ "$level" != smoke ]; then debs+=("${PACKAGES_CI[@]}"); fi
	servers_install "${debs[@]}" || return 1

	while read -r -u 7 name mark folders; do
		is_wanted=''
		if [[ $mark == smoke || $mark == - && $level != smoke ]]; then is_wanted=1; fi
		for folder in "${@:2}"; do
			if [[ " $folders " == *" $folder "* && ($mark == "$level" || $level == bulk) ]]; then is_wanted=1; fi
		done
		if [ -z "$is_wanted" ]; then continue; fi

		started=$SECONDS
		"tool_$name" || return 1
		say "$name: $((SECONDS - started)) s"
	done 7< <(tools_table)
}
