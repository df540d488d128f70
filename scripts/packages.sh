# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash disable=SC2034 # the scripts use the lists
#
# The packages of the system, for scripts/lib.sh.

# The progress line of a step would overwrite the prompt.
password_ask() {
	local status
	touch "$PASSWORD_PROMPT" && sudo -v
	status=$?
	rm -f "$PASSWORD_PROMPT"
	return $status
}

as_root() {
	if [ "$(id -u)" -eq 0 ]; then "$@"; return; fi
	has_command sudo || { say "this step needs root, and sudo is not installed" >&2; return 1; }
	sudo -n true 2>/dev/null || password_ask || return 1
	sudo "$@"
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

# packages_missing LINE...: prints the lines that are not installed. A line is "package", "package|alternative" or "package:command"; a package is
# not missing if its command exists.
packages_missing() {
	local line names
	for line in "$@"; do
		if [[ $line == *:* ]] && has_command "${line#*:}"; then continue; fi
		line=${line%%:*}
		IFS='|' read -r -a names <<<"$line"
		grep -qx installed < <(dpkg-query -W -f '${db:Status-Status}\n' "${names[@]}" 2>/dev/null) || say "$line"
	done
}

# package_choose "PACKAGE|ALTERNATIVE": prints the alternative if apt does not know the package.
package_choose() {
	if [[ $1 != *"|"* ]] || apt-cache show "${1%|*}" >/dev/null 2>&1; then say "${1%|*}"; else say "${1#*|}"; fi
}

packages_install() {
	local missing line names=()
	mapfile -t missing < <(packages_missing "$@")
	if [ ${#missing[@]} -eq 0 ]; then say "nothing to install"; return 0; fi
	say "missing packages: ${missing[*]}"
	has_command apt-get || die "this script installs them with apt-get"
	apt_get update || return 1
	for line in "${missing[@]}"; do names+=("$(package_choose "$line")"); done
	say "installing: ${names[*]}"
	apt_get install -y --no-install-recommends "${names[@]}"
}

# packages_offered LINE...: prints the lines that are installed, or that apt can install. Debian 12 has all.
# A package that only fetches a snap, as Ubuntu's Chromium does, does not count.
packages_offered() {
	local line
	if [[ $(system_name) == debian-12 || -z $(packages_missing "$@") ]]; then printf '%s\n' "$@"; return 0; fi
	apt_get update >&2

	for line in "$@"; do
		if [ -z "$(packages_missing "$line")" ] ||
			apt-get install --simulate --no-install-recommends "$(package_choose "${line%%:*}")" 2>/dev/null |
			awk '/^Inst snapd / { is_snap = 1 } /^Inst / { n++ } END { exit is_snap || !n }'; then
			say "$line"
		fi
	done
}

# packages_install_offered LINE...: installs what the system has, and names the rest.
packages_install_offered() {
	local offered lacking
	mapfile -t offered < <(packages_offered "$@")
	lacking=$(printf '%s\n' "$@" | grep -vxFf <(printf '%s\n' "${offered[@]}") | cut -d : -f 1 | xargs)
	if [ -n "$lacking" ]; then say "this system lacks $lacking, so the checks that need that are skipped"; fi
	packages_install "${offered[@]}"
}

enabled_units() { find /etc/systemd/system -path '*.wants/*' -printf '%f\n' 2>/dev/null | sort -u; }

# servers_install LINE...: like packages_install_offered, but their services start neither now nor at the next boot.
servers_install() (
	local policy=/usr/sbin/policy-rc.d missing before status unit
	missing=$(packages_missing "$@" | xargs)
	if [ -z "$missing" ]; then return 0; fi
	as_root true || die "cannot install $missing"
	before=$(enabled_units)
	if ! [ -e $policy ]; then
		trap 'as_root rm -f /usr/sbin/policy-rc.d' EXIT
		printf '#!/bin/sh\nexit 101\n' | as_root tee $policy >/dev/null && as_root chmod 755 $policy || return 1
	fi
	packages_install_offered "$@"
	status=$?
	has_command systemctl || return $status
	for unit in $(comm -13 <(say "$before") <(enabled_units)); do as_root systemctl disable "$unit" || status=1; done
	return $status
)

# ---- compilers and interpreters, which are newer than the system's packages ----

# Prints a line for each: its name, the least version, and the command that prints its version.
toolchain_table() {
	cat <<TABLE
gcc    16    gcc -dumpfullversion
cmake  4.4   cmake --version
python $(cat "$ROOT/.python-version" 2>/dev/null || say 3.15) python3 --version
node   26    node --version
go     1.27  go version
rust   1.100 rustc --version
java   25    java --version
maven  3.10  mvn --version
TABLE
}

# version_is_at_least HAVE MINIMUM
version_is_at_least() { [ "$(printf '%s\n%s\n' "$2" "$1" | sort -V | head -n 1)" = "$2" ]; }

# toolchain_require NAME...: stops the script if one of them is missing or too old.
toolchain_require() {
	local name least command have
	while read -r name least command; do
		if [[ " $* " != *" $name "* ]]; then continue; fi
		have=$($command 2>/dev/null </dev/null | grep -oE '[0-9]+(\.[0-9]+)+' | sed -n 1p)
		version_is_at_least "${have:-0}" "$least" ||
			die "this needs $name $least or later, and found ${have:-none}. To install it, run: scripts/install-toolchain $name"
	done < <(toolchain_table)
}

# These names exist in Debian 12 and 13, and in Ubuntu 24.04.
PACKAGES_LIBRARIES=(
	libuv1-dev libssl-dev liblmdb-dev libjansson-dev liblz4-dev libzstd-dev zlib1g-dev libpcre2-dev libxxhash-dev libcrypt-dev libsodium-dev libyaml-dev libcmocka-dev
	librdkafka-dev libpq-dev librabbitmq-dev # only their headers: workers load the libraries
	tzdata # is compiled into the program
)
PACKAGES_BUILD=(libc6-dev binutils ninja-build:ninja pkg-config:pkg-config ccache:ccache git:git ca-certificates 'libllhttp-dev|node-llhttp'
	"${PACKAGES_LIBRARIES[@]}")

# Prints the system's name and version, such as debian-12.
system_name() (
	ID='' VERSION_ID=''
	# shellcheck source=/dev/null
	if [ -r "${THEBES_OS_RELEASE:-/etc/os-release}" ]; then . "${THEBES_OS_RELEASE:-/etc/os-release}"; fi
	say "$ID-$VERSION_ID"
)

system_check() {
	case $(system_name) in
	debian-12 | debian-13 | ubuntu-24.04) ;;
	*) die "Thebes builds on Debian 12 and 13, and on Ubuntu 24.04; on this system run: docker compose up --detach --wait" ;;
	esac
}

# The rules of time zones are compiled into the program, so it takes the newest ones in apt's lists. Older ones also build.
zones_upgrade() {
	local versions
	mapfile -t versions < <(LC_ALL=C apt-cache policy tzdata 2>/dev/null | sed -En 's/^ *(Installed|Candidate): //p')
	if [ ${#versions[@]} -ne 2 ] || [ "${versions[0]}" = "${versions[1]}" ]; then return 0; fi
	apt_get install -y --no-install-recommends --only-upgrade tzdata || say "tzdata stays at ${versions[0]}"
}

# build_packages [LINE...]: installs what the build needs, and these packages.
build_packages() {
	toolchain_require gcc cmake
	if [ "$(system_name)" = debian-12 ]; then
		packages_install "${PACKAGES_BUILD[@]}" libraft-dev "$@" && zones_upgrade
	else
		packages_install "${PACKAGES_BUILD[@]}" "$@" && zones_upgrade && libraft_unpack
	fi
}

# ---- libraft 0.15, where the system has another version (cmake/libraft.cmake) ----

LIBRAFT_VERSION=0.15.0-1

libraft_checksum() {
	case $1 in
	amd64) say d0883ccee61281e1f406dcef1a6a296d6bd80f81abd725d24c704d7950ed4fcc ;;
	arm64) say f9e6468465f90365b1039ea780ac4cd4705db83d708b58006afba1c9d4b4d305 ;;
	*) die "Thebes builds for amd64 and arm64, not for $1" ;;
	esac
}

# Prints the mirrors of Debian in apt's sources. Without any, as on Ubuntu, prints the default of debootstrap.
debian_mirrors() {
	apt_get update >&2
	apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sort -u | grep . && return 0
	packages_install debootstrap >&2 && sed -n 's/^[[:space:]]*DEF_MIRROR="\(.*\)"$/\1/p' /usr/sbin/debootstrap
}

# Prints the address of Debian's archive, to which a release moves when it leaves the mirrors. debootstrap has it in the
# scripts of old releases.
debian_archive() {
	packages_install debootstrap >&2 && sed -n 's/^default_mirror //p' /usr/share/debootstrap/scripts/etch
}

# libraft_download NAME FILE: tries the mirrors, and then the archive. apt's own downloader follows apt's settings for
# proxies.
libraft_download() {
	local path=pool/main/r/raft/$1 servers server
	for servers in debian_mirrors debian_archive; do
		for server in $("$servers"); do
			if /usr/lib/apt/apt-helper download-file "${server%/}/$path" "$2"; then return 0; fi
		done
	done
	die "neither Debian's mirrors nor its archive had $path. Get that file, and set THEBES_LIBRAFT_DEB to its path"
}

# Unpacks Debian 12's libraft-dev into build/libraft. THEBES_LIBRAFT_DEB names a local copy of the package.
libraft_unpack() {
	local folder=$BUILD/libraft architecture checksum name file
	if [ -d "$folder" ] || [[ $(pkg-config --modversion raft 2>/dev/null) == 0.15.* ]]; then return 0; fi
	architecture=$(dpkg --print-architecture) && checksum=$(libraft_checksum "$architecture") || return 1
	name=libraft-dev_${LIBRAFT_VERSION}_$architecture.deb
	rm -rf "$folder.new" && mkdir "$folder.new" || return 1

	file=${THEBES_LIBRAFT_DEB:-$folder.new/$name}
	if [[ $file != /* ]]; then file=$CALLER_DIR/$file; fi
	if [ -z "${THEBES_LIBRAFT_DEB:-}" ]; then libraft_download "$name" "$file"; fi
	[ -f "$file" ] || die "THEBES_LIBRAFT_DEB names $file, which does not exist"
	[ "$(sha256sum <"$file")" = "$checksum  -" ] || die "$file is not Debian 12's $name, whose SHA-256 is $checksum"

	dpkg-deb --extract "$file" "$folder.new" && mv -T "$folder.new" "$folder" && say "unpacked $name into ${folder#"$ROOT"/}"
}
