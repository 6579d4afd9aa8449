#!/bin/sh
# Installs, upgrades or uninstalls weft. `weft node add` and `weft node upgrade` run this same script over SSH.
#
# The host is not changed until the package has been verified and its `weft doctor` and `weft store check` have run
# from a temporary directory, except to install libatomic if they can't start without it. Every step inspects the
# host first, so running the script again resumes after a failure.
#
# With --client, it installs only the CLI in the user's home directory. That path also runs on macOS, so it and
# the helpers that it calls must not use GNU options.
set -eu

home=/usr/lib/weft
program=$home/dist/bundle/main.cjs
# Packages are unpacked on the destination filesystem, because /tmp may be small or mounted noexec.
work=/usr/lib/weft-install
min_free_mb=400
min_glibc=2.34
min_node=26.10
launcher_comment='# Created by the weft installer (install.sh --client).'

usage() {
  cat << EOF
Usage: install.sh [OPTIONS]

Install or upgrade weft, start the daemon, and check the host.

  --client           Install only the CLI, in ~/.local, on Linux or macOS. Does not need root
  --from SOURCE      Release URL, release directory or package file
                     (default: the release directory or clone that contains this script)
  --allow-http       Allow downloads over plain HTTP, which anyone on the network can tamper with
  --yes              Answer yes to all prompts
  --manager          Also install etcd, for clusters with multiple managers
  --wireguard=false  Don't require WireGuard, or install wireguard-go if the kernel lacks it
  --reinstall        Install even if the host has the same or a newer version
  --ignore-problems  Install even if weft doctor finds problems
  --close-ports      Upgrade even if the host's firewall will then close published ports
  --uninstall        Stop all weft containers and remove weft, keeping volumes and other data.
                     With --client, remove the CLI
EOF
}

main() {
  umask 022
  export PATH="$PATH:/usr/sbin:/sbin" LC_ALL=C
  # Ubuntu's needrestart would restart unrelated services after apt runs.
  export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
  parse_options "$@"
  if $client; then
    manage_client
    return
  fi
  detect_system
  if [ "$action" = install ] && [ -z "$from" ]; then find_source; fi
  become_root "$@"
  take_lock
  detect_installation
  case $action in
    install)
      # Adding an engine changes where tasks and their volumes live, so offer it only if weft has no data yet.
      previous=$installed$(ls -A /var/lib/weft 2> /dev/null || true)
      set_up_host
      if [ -z "$previous" ]; then offer_engines; else wait_until_healthy; fi
      report_health
      echo "weft $(version_of local_weft) is ready."
      ;;
    uninstall) uninstall ;;
    # These two are for `weft node add`, which selects the package and reports doctor's findings itself.
    inspect) describe_host ;;
    provision) set_up_host > /dev/null ;;
    # `weft node upgrade` runs the first half of an installation on every host before the second half on any.
    stage)
      stage_package > /dev/null
      echo "staged=$version"
      ;;
    switch) switch_to_staged > /dev/null ;;
  esac
}

parse_options() {
  action=install from='' yes=false manager=false wireguard=true reinstall=false ignore_problems=false
  allow_http=false client=false close_ports=false
  while [ $# -gt 0 ]; do
    case $1 in
      --from)
        [ -n "${2-}" ] || fail "--from requires a URL, directory or file"
        from=$2
        shift
        ;;
      --client) client=true ;;
      --allow-http) allow_http=true ;;
      --yes | -y) yes=true ;;
      --manager) manager=true ;;
      --wireguard | --wireguard=true) wireguard=true ;;
      --wireguard=false) wireguard=false ;;
      --reinstall) reinstall=true ;;
      --ignore-problems) ignore_problems=true ;;
      --close-ports) close_ports=true ;;
      --uninstall | --inspect | --provision) action=${1#--} ;;
      --stage | --switch)
        action=${1#--} work=${2:?requires a directory}/work
        shift
        ;;
      --help | -h) usage && exit ;;
      *) fail "unknown option $1. See install.sh --help" ;;
    esac
    shift
  done
}

set_up_host() {
  package=''
  if [ -n "$from" ]; then get_package; fi
  if [ -n "$package" ]; then try_package; fi
  install_dependencies
  if [ -n "$package" ]; then install_package; fi
  start_daemon
}

# Does what can fail without touching the installed weft, and leaves the result in the work directory.
stage_package() {
  package=''
  get_package
  if [ -n "$package" ]; then try_package; fi
  install_dependencies
  if [ -z "$package" ]; then return; fi
  if [ "$format" = deb ]; then
    add_packages --download-only --reinstall --allow-downgrades "$package" || fail "Cannot install $name"
  fi
  printf '%s\n' "$version" "$format" "$package" > "$work/staged"
}

switch_to_staged() {
  [ -f "$work/staged" ] || fail "Another installation removed the staged package"
  { read -r version && read -r format && read -r package; } < "$work/staged"
  name=${package##*/}
  if is_older "$version" "$installed"; then fail "Another installation has installed weft $installed"; fi
  install_package
  # Debian's policy-rc.d can keep a package from restarting the daemon.
  if is_running && [ "$(running_version)" != "$version" ]; then systemctl stop weft.service; fi
  start_daemon
}

# --- Helpers

has() { command -v "$1" > /dev/null; }
has_systemd() { [ -d /run/systemd/system ]; } # same check as sd_booted(3)
# Root's current context may point to another host.
local_weft() { "$program" --host unix:///run/weft/weft.sock "$@"; }
staged_weft() { "$work/root$home/node/bin/node" -- "$work/root$program" --host "$work/no-daemon" "$@"; }
is_running() { local_weft info > /dev/null 2>&1; }
version_of() { "$1" --version | sed -n 's/^weft version //p'; }
running_version() { local_weft version --format '{{.Server.Version}}' 2> /dev/null; }
free_mb() { df -Pm /usr/lib | { read -r _ && read -r _ _ _ free _ && echo "$free"; }; }
# Node's official builds need libatomic, which minimal systems don't include.
lacks_libatomic() { ldd "$work/root$home/node/bin/node" 2> /dev/null | grep -q 'libatomic.*not found'; }
warn() { printf '%s\n' "$*" >&2; }

fail() {
  warn "$@"
  exit 1
}

# Runs a command, and shows its output only if it fails.
quietly() {
  "$@" > "$work/log" 2>&1 && return
  tail -n 20 "$work/log" >&2
  return 1
}

# Prompts on the terminal, since stdin may be this script. Without a terminal, the answer is no.
confirm() {
  if $yes; then return 0; fi
  (: < /dev/tty) 2> /dev/null || return 1
  printf '%s [y/N] ' "$1" > /dev/tty
  read -r answer < /dev/tty || return 1
  case $answer in [yY]*) return 0 ;; *) return 1 ;; esac
}

# Whether version $1 precedes $2. The tilde makes a prerelease sort before its release.
is_older() { ! printf '%s\n' "$2" "$1" | tr - '~' | sort -V -C; }

# Prints the newest of the versions on stdin.
newest() { tr - '~' | sort -V | tail -n 1 | tr '~' -; }

# Whether to install version $1. Prints the reason if not.
should_install() {
  if $reinstall || [ -z "$installed" ] || is_older "$installed" "$1"; then return 0; fi
  if is_older "$1" "$installed"; then
    warn "Keeping weft $installed, which is newer than $1. To downgrade, use --reinstall"
  else
    echo "weft $installed is already installed. To replace it, use --reinstall"
  fi
  return 1
}

# --- Inspect the host

# Sets cpu, architecture, package_manager and native_format.
detect_system() {
  [ "$(uname -s)" = Linux ] || fail "weft hosts must run Linux. To install only the CLI, use --client"
  glibc=$(getconf GNU_LIBC_VERSION 2> /dev/null) ||
    fail "weft requires glibc. Distributions that use musl, such as Alpine, are not supported"
  if is_older "${glibc#glibc }" $min_glibc; then
    fail "weft requires glibc $min_glibc or later (Debian 12, Ubuntu 22.04, RHEL 9), but this host has $glibc"
  fi
  cpu=$(uname -m)
  bits=$(getconf LONG_BIT) # 32-bit Raspberry Pi OS runs a 64-bit kernel
  case $cpu/$bits in
    x86_64/64) architecture=amd64 ;;
    aarch64/64) architecture=arm64 ;;
    *) fail "weft requires a 64-bit system on amd64 or arm64, but this is a $bits-bit system on $cpu" ;;
  esac
  for package_manager in apt-get dnf yum zypper none; do
    if has $package_manager; then break; fi
  done
  case $package_manager in
    apt-get) native_format=deb ;;
    none) native_format='' ;;
    *) native_format=rpm ;;
  esac
}

# Sets installed (the version, if the installation is complete), installed_format, and formats (those that this
# host accepts, best first). Files that belong to a package manager are only ever replaced through it.
detect_installation() {
  if has weft && [ "$(readlink -f "$(command -v weft)")" != $program ]; then
    fail "$(command -v weft) was not installed from a weft package. Remove it first, with install.sh --client --uninstall or npm uninstall -g weft"
  fi
  installed=$(version_of local_weft 2> /dev/null)
  deb_status=$(dpkg-query --showformat "\${db:Status-Status}" --show weft 2> /dev/null) || deb_status=not-installed
  if [ "$deb_status" != not-installed ] && [ "$deb_status" != config-files ]; then
    installed_format=deb formats=deb
    [ "$deb_status" = installed ] || installed=''
  elif [ "$native_format" = rpm ] && rpm --quiet --query weft; then
    installed_format=rpm formats=rpm
  elif [ -f $home/files ]; then
    installed_format=tar.gz formats="tar.gz${native_format:+ $native_format}"
  else
    installed_format='' formats="${native_format:+$native_format }tar.gz"
  fi
  if has_systemd && ! systemctl --quiet is-active weft.service && is_running; then
    fail "The running weft daemon is not managed by systemd. Stop it with weft down (containers keep running)"
  fi
}

# Parsed by src/cli/node-add/inspect-host.ts.
describe_host() {
  has_systemd || fail "The host is not running systemd. Run install.sh there, and then weft cluster join"
  echo "hostname=$(uname -n)"
  echo "architecture=$architecture"
  echo "formats=$formats"
  echo "version=$installed"
  echo "running=$(running_version)"
  echo "spare_mb=$(($(free_mb) - min_free_mb))"
  echo "info=$(local_weft info --format json 2> /dev/null)"
}

# When the script is piped, $0 is the shell.
is_script_file() { [ -f "$0" ] && [ "${0%.sh}" != "$0" ]; }

become_root() {
  if [ "$(id -u)" = 0 ]; then return; fi
  if is_script_file && has sudo; then exec sudo sh "$0" ${from:+--from "$from"} "$@"; fi
  fail "The installer requires root. Run it as root or with sudo"
}

# Waits for any other run, such as one that outlived its SSH connection, and takes over the work directory.
take_lock() {
  (umask 077 && : >> /run/weft-install.lock) # anyone who can open the file can hold the lock
  exec 9> /run/weft-install.lock
  flock --wait 600 9 || fail "Another installation has held /run/weft-install.lock for ten minutes"
  if [ "$action" != stage ]; then trap 'rm -rf "$work"' EXIT; fi
  trap 'exit 1' HUP INT TERM
  if [ "$action" = switch ]; then return; fi
  rm -rf "$work"
  mkdir "$work"
}

# --- Get the package

# Sets from, unless this is a clone whose version is already installed.
find_source() {
  here=$(dirname "$0")
  if is_script_file && [ -f "$here/SHA256SUMS" ]; then
    from=$here
  elif is_script_file && [ -f "$here/packaging/build.mjs" ]; then
    if $client; then build_clone --format tar; else build_for_host; fi
  else
    fail "Nothing to install. Use --from with a release URL, release directory or package file"
  fi
}

build_for_host() {
  detect_installation
  should_install "$(sed -n 's/^  "version": "\(.*\)".*/\1/p' "$here/package.json")" || return 0
  format=${formats%% *}
  if [ "$format" = rpm ] && ! has rpmbuild; then format=tar.gz; fi
  build_clone --format "${format%.gz}" "$architecture"
}

# Builds packages with the given options for packaging/build.mjs, and sets from. Runs before sudo, so that the
# build finds the user's Node and leaves no root-owned files in the clone.
build_clone() {
  advice="Install it from https://nodejs.org, or use --from with packages built on another machine"
  require_node "Building weft" "$advice"
  has npm || fail "Building weft requires npm. $advice"
  echo "Building weft, which can take a few minutes"
  from=$here/dist/install
  rm -rf "$from"
  build_step "[1/3] Downloading dependencies" npm ci --ignore-scripts --loglevel=error --no-audit --no-fund --include=dev
  build_step "[2/3] Compiling" npm run --silent build
  build_step "[3/3] Packaging" node packaging/build.mjs --fast --output dist/install "$@"
  printf '%s\n' "$output" # says what the packages lack
}

# Fails unless a supported Node is on the PATH. $1 is what needs it, and $2 is advice.
require_node() {
  has node || fail "$1 requires Node.js $min_node or later. $2"
  if is_older "$(node -p process.versions.node)" $min_node; then
    fail "$1 requires Node.js $min_node or later, but found $(node --version). $2"
  fi
}

# Prints title $1, runs the remaining arguments in the clone, and sets output. On a terminal, it adds a dot
# every two seconds.
build_step() {
  printf '%s ' "$1"
  shift
  if [ -t 1 ]; then
    # Background jobs ignore Ctrl-C, so this one watches the script.
    while sleep 2 && kill -0 $$; do printf .; done 2> /dev/null &
  fi
  output=$(cd "$here" && "$@" 2>&1) && built=true || built=false
  if [ -t 1 ]; then { kill $! && wait $!; } 2> /dev/null || true; fi
  echo
  $built || fail "$output
The build failed"
}

# Sets package (an absolute path) and format, unless the release has nothing newer.
get_package() {
  if [ -f "$from" ]; then
    name=$(basename "$from")
    for format in $formats none; do
      case $name in *."$format") break ;; esac
    done
    [ "$format" != none ] || fail "Cannot install $name. Package formats that this host accepts: $formats"
    require_space
    package=$(realpath --no-symlinks "$from")
    sums=$(dirname "$from")/SHA256SUMS
    if grep -qsF "  $name" "$sums"; then verify_package; fi
  else
    sums=$work/SHA256SUMS
    fetch SHA256SUMS
    select_from_release || fail "$from has no $architecture package in a format that this host accepts: $formats"
    should_install "$version" || return 0
    require_space
    echo "Fetching $name"
    fetch "$name"
    package=$work/$name
    verify_package
  fi
}

# Sets name, version and format to those of the best package listed in SHA256SUMS. Returns 1 if there is none.
select_from_release() {
  for format in $formats; do
    case $format in
      deb) prefix=weft_ suffix=_$architecture.deb ;;
      rpm) prefix=weft- suffix=-1.$cpu.rpm ;;
      tar.gz) prefix=weft- suffix=-linux-$architecture.tar.gz ;;
    esac
    version=$(sed -n "s/^[0-9a-f]*  $prefix\([0-9][0-9A-Za-z.+~-]*\)$suffix\$/\1/p" "$sums" | newest)
    name=$prefix$version$suffix
    if [ -n "$version" ]; then return; fi
  done
  return 1
}

# Copies file $1 from the release to the work directory.
fetch() {
  location=${from%/}/$1
  case $from in
    http://* | https://*) download "$location" "$work/$1" ;;
    *) cp -- "$location" "$work/$1" ;;
  esac || fail "Cannot fetch $location"
}

# SHA256SUMS comes from the same server as the package, so only TLS keeps an attacker from replacing both.
download() {
  if $allow_http; then
    protocols=https,http
  else
    protocols=https
    case $1 in http://*) fail "Refusing to download $1 over plain HTTP. Use HTTPS, or pass --allow-http" ;; esac
  fi
  if has curl; then
    curl --fail --silent --show-error --location --proto "=$protocols" --retry 3 --speed-time 60 --output "$2" "$1"
  elif has wget; then
    # wget can't be told to refuse a redirect to an insecure protocol, so check the headers that it logged.
    quietly wget -S -O "$2" "$1" || return
    if ! $allow_http && grep -qiE '^ *location: *(http|ftp):' "$work/log"; then
      fail "Refusing $1, which redirects to an unencrypted connection"
    fi
  else
    fail "Downloading requires curl or wget. Install one of them"
  fi
}

require_space() {
  [ "$(free_mb)" -ge $min_free_mb ] ||
    fail "Not enough disk space: /usr has $(free_mb) MB free, but $min_free_mb MB is required"
}

verify_package() {
  sum=$(if has sha256sum; then sha256sum; else shasum -a 256; fi < "$package")
  grep -qxF "${sum%% *}  $name" "$sums" || fail "Checksum mismatch for $name. Nothing was changed"
}

# Runs the new weft from the work directory. Sets version, and clears package if it is not an upgrade.
try_package() {
  mkdir "$work/root"
  (cd "$work/root" && quietly unpack) || fail "Cannot unpack $name. Nothing was changed"
  if lacks_libatomic; then
    case $package_manager in
      apt-get | zypper) add_dependency libatomic1 required ;;
      *) add_dependency libatomic required ;;
    esac
  fi
  version=$(version_of staged_weft)
  [ -n "$version" ] || fail "$name does not run on this $architecture host. Nothing was changed"
  if should_install "$version"; then
    check_host
    check_store
    check_ports
  else
    package=''
  fi
}

unpack() {
  case $format in
    deb) dpkg-deb --extract "$package" . ;;
    rpm) if has cpio; then rpm2cpio "$package" | cpio -id; else rpm2archive - < "$package" | tar -xz; fi ;;
    tar.gz) tar --no-same-owner -xzf "$package" ;;
  esac
}

# Unlike --version, doctor loads the native modules. It exits with code 1 if it finds a problem.
check_host() {
  echo "Checking the host"
  staged_weft doctor --format '{{.Level}} {{.Code}} {{.Subject}};{{.Check}}: {{.Found}} ({{.Advice}})' > "$work/findings" ||
    [ -s "$work/findings" ] || fail "weft doctor from $name does not run on this host. Nothing was changed"
  if $ignore_problems; then return; fi
  problems=$(grep '^problem ' "$work/findings" | cut -d ';' -f 2- | paste -s -d ' ')
  [ -z "$problems" ] ||
    fail "Installation aborted because weft doctor found problems: $problems. Fix them or use --ignore-problems"
}

# Has the new weft try its migration of the store, which is read-only and safe beside a running daemon.
check_store() {
  # A downgrade is followed by a restore, which needs the older weft to be installed first.
  if is_older "$version" "$installed"; then return; fi
  root=$(root_directory)
  if [ ! -e "$root/store/data.mdb" ]; then return; fi
  echo "Checking the data in $root"
  quietly staged_weft store check --root "$root" || fail "weft $version cannot use the data in $root. Nothing was changed"
}

# Refuses to let the host's firewall close a port that the installed release keeps open.
check_ports() {
  script=$work/root$home/dist/bundle/check-ports.sh
  if $close_ports || [ ! -e "$script" ]; then return; fi
  found=$(sh "$script" installer 2>&1) && return || status=$?
  if [ "$status" = 4 ]; then
    # `weft node upgrade` has the terminal, so it asks.
    if [ "$action" = stage ]; then warn "confirm=$found" && return; fi
    if confirm "$found Upgrade anyway?"; then return; fi
  fi
  fail "$found To let the firewall close the ports, use --close-ports. Nothing was changed"
}

# Prints the data directory of the running daemon, or else the one that the systemd unit would give it.
root_directory() {
  local_weft info --format '{{.RootDir}}' 2> /dev/null ||
    sed -n "s/^WEFT_OPTIONS=.*--root[ =]*\([^ \"']*\).*/\1/p" /etc/default/weft 2> /dev/null | tail -n 1 | grep . ||
    echo /var/lib/weft
}

# --- Change the host

# Installs packages, and fails rather than remove a conflicting one.
add_packages() {
  case $package_manager in
    apt-get)
      # A fresh machine has no package lists. If either command fails, the install reports what matters.
      if [ ! -e "$work/apt-update" ]; then
        { dpkg --force-confold --configure --pending; apt-get update; } > "$work/apt-update" 2>&1 || true
      fi
      quietly apt-get install --yes --no-remove --no-install-recommends \
        -o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold "$@"
      ;;
    zypper) quietly zypper --non-interactive install --no-force-resolution "$@" ;;
    dnf | yum) quietly "$package_manager" install --assumeyes "$@" ;;
    none) return 1 ;;
  esac
}

# Looks for binaries instead of packages: Docker CE's runc comes from containerd.io, which conflicts with `runc`.
install_dependencies() {
  if $wireguard; then provide_wireguard; fi # first, because it can refuse the host
  has runc || add_dependency runc required
  has conmon || add_dependency conmon required
  has skopeo || add_dependency skopeo "pulling images"
  if [ "$native_format" = deb ]; then
    has update-ca-certificates || add_dependency ca-certificates "pulling images"
    has tini-static || add_dependency tini "--init"
    if $manager && ! has etcd; then
      add_dependency etcd-server required
      # Debian's package starts its own etcd service, which weft doesn't use.
      if has_systemd; then quietly systemctl disable --now etcd.service; fi
    fi
  else
    has tini-static || has catatonit || has docker-init || add_dependency catatonit "--init"
    if $manager && ! has etcd; then add_dependency etcd "multiple managers"; fi
  fi
}

# Installs wireguard-go if the kernel has no WireGuard. A host that can have neither still gets its upgrades.
provide_wireguard() {
  check_wireguard
  if [ "$support" = missing ]; then
    echo "Installing wireguard-go"
    if add_packages wireguard-go; then check_wireguard; fi
  fi
  case $support in
    userspace) echo "note: $finding" ;;
    missing | no-tun)
      [ -n "$installed_format" ] ||
        fail "Installation aborted: $finding. For a standalone host or an unencrypted cluster, use --wireguard=false"
      warn "$finding"
      ;;
  esac
}

# Sets support and finding from the weft that the host will run. See src/diagnostics/doctor/wireguard-support.ts.
check_wireguard() {
  if [ -n "$package" ]; then set -- staged_weft; else set -- "$program" --host "$work/no-daemon"; fi
  finding=$("$@" doctor --format '{{.Subject}} {{.Reason}} {{.Check}}: {{.Found}} ({{.Advice}})' |
    sed -n 's|^WireGuard kernel-feature/||p')
  support=${finding%% *} finding=${finding#* }
}

# Installs package $1. $2 is "required", or the feature that is lost without it.
add_dependency() {
  echo "Installing $1"
  if add_packages "$1"; then return; fi
  [ "$2" != required ] || fail "Cannot install $1. Install it manually and try again"
  warn "Cannot install $1, which weft needs for $2. Install it manually"
}

# Every format restarts a running daemon, which leaves containers running.
install_package() {
  echo "Installing weft $version${installed:+ (replacing $installed)}"
  if [ "$format" = tar.gz ]; then
    install_files
    return
  fi
  export WEFT_CLOSE_PORTS=1 # check_ports has done the package's own check
  rm -r "$work/root" # frees the space that the package needs
  if [ "$format" = deb ]; then
    add_packages --reinstall --allow-downgrades "$package"
  elif [ "$package_manager" = zypper ]; then
    add_packages --force --allow-unsigned-rpm "$package"
  elif [ "$(rpm --query weft)" = "$(rpm --query --package "$package")" ]; then
    quietly "$package_manager" reinstall --assumeyes "$package"
  else
    add_packages "$package"
  fi || fail "Cannot install $name"
}

# Moves the application directory into place last, so that an interrupted run doesn't count as installed.
install_files() {
  mv "$work/root$home" "$work/new"
  cp -RP --remove-destination "$work/root/usr/." /usr
  if [ -f "$work/root/etc/default/weft" ] && [ ! -e /etc/default/weft ]; then
    install -D -m 644 "$work/root/etc/default/weft" /etc/default/weft
  fi
  if [ -f $home/files ]; then grep -vxFf "$work/new/files" $home/files | remove_paths; fi
  sync -f "$work/new" # or a power failure could replace the old files with empty ones
  if [ -e $home ]; then mv $home "$work/old"; fi
  mv "$work/new" $home
  sync -f $home
  # The daemon looks up the group when it starts.
  groupadd -fr weft-readonly || warn "Cannot create the weft-readonly group, so read-only access is unavailable"
  if has_systemd; then
    systemctl daemon-reload
    systemctl try-restart weft.service || true # start_daemon reports failures
  fi
}

# Removes the manifest entries on stdin. The pattern keeps a damaged manifest from removing a shared directory.
remove_paths() {
  while read -r path; do
    case $path in /usr/*weft*) rm -rf "$path" ;; esac
  done
}

start_daemon() {
  if has_systemd; then
    systemctl --quiet enable weft.service
    if systemctl start weft.service; then return; fi
    journalctl --no-pager --output cat --lines 10 _SYSTEMD_UNIT=weft.service >&2
    fail "The daemon failed to start. See journalctl -u weft"
  elif ! is_running; then
    local_weft up 9>&- # the daemon must not inherit the lock
    warn "This host is not running systemd, so run weft up after each boot"
  elif [ -n "$package" ]; then
    # Only the operator knows which options the daemon was started with.
    fail "weft $version is installed, but the previous daemon is still running. Run weft down && weft up"
  fi
}

# A restarted daemon needs a moment to reconnect to its cluster, and doctor reports a problem until then.
wait_until_healthy() {
  deadline=$(($(date +%s) + 30)) # doctor itself can take seconds, so don't count attempts
  echo "Waiting for the daemon to become healthy"
  until local_weft doctor > /dev/null 2>&1 || [ "$(date +%s)" -ge $deadline ]; do sleep 2; done
}

# Prints only the findings that need attention.
report_health() {
  healthy=true
  findings=$(local_weft doctor --format '{{.Level}} {{.Check}}: {{.Found}} ({{.Advice}})') || healthy=false
  printf '%s\n' "$findings" | sed -n -E 's/ \(\)$//; s/^(problem|warning) /\1: /p'
  $healthy || fail "weft is installed, but weft doctor found problems"
}

offer_engines() {
  for engine in $(local_weft doctor --format '{{.Reason}} {{.Subject}}' | sed -n 's|^engine/not-added ||p'); do
    if confirm "Make weft networks available to $engine, and use it to run this host's service tasks?"; then
      local_weft engine add "$engine" || fail "weft is installed, but weft engine add $engine failed"
    else
      echo "To use weft networks in $engine later, run weft engine add $engine"
    fi
  done
}

# --- Uninstall

uninstall() {
  if [ -z "$installed_format" ]; then
    echo "weft is not installed."
    return
  fi
  if local_weft info --format json 2> /dev/null | grep -q '"NodeId"'; then
    warn "This host is still in a cluster, which will treat it as a failed node. To avoid that, run weft cluster leave first."
  fi
  confirm "Stop all weft containers and remove weft? Volumes and other data are kept." ||
    fail "Nothing was removed. Use --yes to skip the confirmation prompt"
  # /run/weft is missing after weft down --purge, and if the daemon hasn't run since boot.
  if [ -d /run/weft ]; then has_run=true; else has_run=false; fi
  disconnect_engines
  if has_systemd; then systemctl --quiet disable --now weft-docker.socket; fi
  # Containers outlive a normal stop, and nothing could manage them once weft is gone.
  if is_running; then local_weft down --shutdown; fi
  if has_systemd; then
    systemctl --quiet disable --now weft.service
    systemctl stop 'weft-shutdown*'
  fi
  rm -f /run/docker/plugins/weft.sock # Docker would wait for a plugin that never responds
  rm -f /run/wireguard/weft-wg.sock # wireguard-go outlives the daemon, but exits without its socket
  # Unlike apt and dnf, these never remove other packages along with weft.
  case $installed_format in
    deb) quietly dpkg --remove weft ;;
    rpm) quietly rpm --erase weft ;;
    tar.gz) remove_paths < $home/files ;;
  esac
  if has_systemd; then systemctl daemon-reload; fi
  echo "Removed weft."
  if $has_run; then
    echo "Its network interfaces, firewall rules and IP forwarding settings remain until the next reboot."
    echo "If other software needs forwarding but can't enable it, like Docker with the nftables backend, set net.ipv4.ip_forward=1 in /etc/sysctl.d."
  fi
  echo "Any volumes, cluster keys and other data that you haven't purged are kept (by default in /var/lib/weft)."
}

disconnect_engines() {
  # Starting the daemon after a purge would recreate its data.
  if is_running || { has_systemd && $has_run && systemctl start weft.service; }; then
    # Docker can't delete a network without its plugin, and would wait for the plugin at every start.
    if has dockerd && local_weft engine ls --format '{{.Name}} {{.Version}}' | grep -qx 'docker unknown'; then
      fail "Start Docker so that weft can remove its networks, and try again. To skip this, run weft engine rm --force docker"
    fi
    engines=$(local_weft engine ls --format '{{.Name}}')
    for engine in $engines; do
      local_weft engine rm --force "$engine" || fail "weft was not removed, because it cannot be disconnected from $engine"
      echo "If you reinstall weft, run weft engine add $engine so that services find their volumes."
    done
  else
    if $has_run; then warn "The daemon is down, so any weft containers will keep running until the next reboot."; fi
    if has dockerd || has podman; then warn "If Docker or Podman still has weft networks, remove them manually."; fi
  fi
}

# --- Client

# A client is the application directory of a tarball, without the daemon's native modules. Its packages/ is a
# release directory with the tarballs, which `weft node add` uploads (src/cli/node-add/weft-package.ts).
manage_client() {
  client_home=$HOME/.local/lib/weft
  bin=$HOME/.local/bin
  launcher=$bin/weft
  if { [ -e "$launcher" ] || [ -L "$launcher" ]; } && ! grep -qsxF "$launcher_comment" "$launcher"; then
    fail "$launcher was not created by install.sh --client. Remove it first"
  fi
  if [ "$action" = uninstall ]; then
    rm -rf "$launcher" "$client_home"
    echo "Removed the weft CLI. Your contexts and credentials are kept."
  else
    install_client
  fi
}

install_client() {
  if [ -z "$from" ]; then find_source; fi
  [ ! -f "$from" ] || fail "--client requires a release URL or directory, but $from is a file"
  mkdir -p "$bin" "${client_home%/*}"
  work=$(mktemp -d "$client_home-install.XXXXXX")
  trap 'rm -rf "$work"' EXIT
  trap 'exit 1' HUP INT TERM
  get_tarballs
  stage_client
  if [ -e "$client_home" ]; then mv "$client_home" "$work/old"; fi
  mv "$work/root$home" "$client_home"
  mv "$work/launcher" "$launcher"
  echo "Installed the weft $version CLI as $launcher"
  for architecture in $missing; do
    warn "No $architecture package was available, so weft node add needs --package for $architecture servers"
  done
  check_path
}

# Fetches and verifies the tarball for each architecture. Sets missing to the architectures without one, and
# package to the tarball that suits this machine best.
get_tarballs() {
  sums=$work/SHA256SUMS formats=tar.gz missing='' package=''
  fetch SHA256SUMS
  case $(uname -m) in
    aarch64 | arm64) native_last='amd64 arm64' ;;
    *) native_last='arm64 amd64' ;;
  esac
  for architecture in $native_last; do
    # A directory may hold only the files that the user chose to download.
    if select_from_release && { [ ! -d "$from" ] || [ -f "$from/$name" ]; }; then
      echo "Fetching $name"
      fetch "$name"
      package=$work/$name
      verify_package
    else
      missing="$missing $architecture"
    fi
  done
  [ -n "$package" ] || fail "$from has no weft-VERSION-linux-ARCH.tar.gz package"
}

# Prepares the client and its launcher in the work directory, and checks that it runs. Sets version.
stage_client() {
  staged=$work/root$home
  mkdir "$work/root"
  (cd "$work/root" && quietly unpack) || fail "Cannot unpack ${package##*/}. Nothing was changed"
  rm -rf "$staged/node_modules"
  : > "$staged/client-only" # read by src/core/client-only.ts
  mkdir "$staged/packages"
  mv "$sums" "$work"/*.tar.gz "$staged/packages"
  if [ "$(uname -s)" = Linux ] && "$staged/node/bin/node" --version > /dev/null 2>&1; then
    staged_node=$staged/node/bin/node node=$client_home/node/bin/node
  elif lacks_libatomic && ! has node; then
    fail "The weft CLI requires libatomic. Install the libatomic1 or libatomic package, and try again"
  else
    require_node "On this system, the weft CLI" "Install it from https://nodejs.org"
    rm -rf "$staged/node"
    staged_node=node node=node
  fi
  version=$(version_of staged_client)
  [ -n "$version" ] || fail "The CLI does not run on this system. Nothing was changed"
  # For the reason behind the --, see src/cli/main.ts.
  printf '#!/bin/sh\n%s\nexec %s -- %s "$@"\n' "$launcher_comment" \
    "$(quote "$node")" "$(quote "$client_home/dist/bundle/main.cjs")" > "$work/launcher"
  chmod +x "$work/launcher"
}

staged_client() { "$staged_node" -- "$work/root$program" "$@"; }
quote() { printf "'%s'" "$(printf %s "$1" | sed "s/'/'\\\\''/g")"; }

check_path() {
  if [ "$(command -v weft)" = "$launcher" ]; then return; fi
  if [ -n "${GITHUB_PATH-}" ]; then
    printf '%s\n' "$bin" >> "$GITHUB_PATH" # GitHub Actions adds it to the PATH of the job's later steps
    return
  fi
  if has weft; then warn "Your PATH finds $(command -v weft) first."; else warn "$bin is not on your PATH."; fi
  warn "Run this command, and add it to your shell's startup file:"
  warn "  export PATH=\"\$HOME/.local/bin:\$PATH\""
}

# The braces make a truncated download a syntax error, instead of a run with missing options.
{ main "$@" < /dev/null; }
