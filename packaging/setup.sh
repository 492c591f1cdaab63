# shellcheck shell=bash
# What a machine needs to build and run Wherry: found, installed, started. Sourced by the scripts here and under tests/;
# runs nothing by itself.

# shellcheck disable=SC2034  # used by those who source this
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

# Under sudo the build belongs to the person, not to root: their toolchain, their caches.
builder=${SUDO_USER:-$(id -un)}
builder_home=$(getent passwd "$builder" | cut -d: -f6)
builder_home=${builder_home:-$HOME}
[[ -d $builder_home/.cargo/bin ]] && PATH=$builder_home/.cargo/bin:$PATH
target=${CARGO_TARGET_DIR:-$builder_home/.cache/wherry-target}
export PATH CARGO_TARGET_DIR=$target

say() {
  printf '==> %s\n' "$1" >&2
}

# die WHAT REMEDY
die() {
  printf 'error: %s\n' "$1" >&2
  printf '  fix: %s\n' "$2" >&2
  exit 1
}

have() {
  command -v "$1" >/dev/null 2>&1
}

# Runs a command as the person who called sudo, or as it is.
as_builder() {
  if [[ $builder != "$(id -un)" ]]; then
    sudo -u "$builder" -H env PATH="$PATH" CARGO_TARGET_DIR="$target" "$@"
  else
    "$@"
  fi
}

on_debian() {
  [[ -r /etc/os-release ]] && grep -Eq '^ID(_LIKE)?=.*(debian|ubuntu)' /etc/os-release && have apt-get
}

# An engine whose networks hang still tells its version.
engine_answers() {
  have docker && timeout 20 docker network ls >/dev/null 2>&1
}

engine_hangs() {
  have docker && timeout 20 docker version >/dev/null 2>&1 && ! engine_answers
}

need_rust() {
  as_builder cargo --version >/dev/null 2>&1 ||
    die "there is no Rust toolchain" "install one from https://rustup.rs and run this again"
}

# has_standard_library TARGET: whether the Rust toolchain can compile for that target.
has_standard_library() {
  local dir
  dir=$(as_builder rustc --print target-libdir --target "$1" 2>/dev/null) && compgen -G "$dir/libstd-*.rlib" >/dev/null
}

# conda_environment DIR PACKAGE...: installs these packages of conda-forge into DIR, unless they are there. Needs micromamba.
conda_environment() {
  local dir=$1
  shift
  [[ $(cat "$dir/installed" 2>/dev/null) != "$*" ]] || return 0
  say "installing $* into $dir"
  rm -rf "$dir"
  micromamba create --yes --quiet --prefix "$dir" --override-channels --channel conda-forge "$@" >&2 ||
    die "micromamba could not install $*" "see its message above, then run this again"
  echo "$*" >"$dir/installed"
}

# python_packages DIR ARGUMENT...: installs into DIR what pip's arguments name, unless it is there. Needs pip.
python_packages() {
  local dir=$1 wanted argument
  shift
  wanted=$(python3 -V && for argument; do if [[ -f $argument ]]; then cat "$argument"; else echo "$argument"; fi; done)
  [[ $(cat "$dir/installed" 2>/dev/null) != "$wanted" ]] || return 0
  say "installing Python packages into $dir"
  rm -rf "$dir"
  python3 -m pip install --quiet --disable-pip-version-check --no-warn-conflicts --target "$dir" "$@"
  echo "$wanted" >"$dir/installed"
}

# build_release COMMIT PROGRAM: builds the programs of an earlier commit, a little optimised, and prints the path of one.
build_release() {
  local dir=$target/earlier-$1
  if [[ ! -x $dir/$2 ]]; then
    git -C "$root" cat-file -e "$1" 2>/dev/null || die "commit $1 is not in this clone" "fetch the whole history"
    say "building commit $1"
    as_builder mkdir -p "$dir/source"
    git -C "$root" archive "$1" | as_builder tar -C "$dir/source" -xf -
    (cd "$dir/source" && as_builder env CARGO_TARGET_DIR="$dir/target" CARGO_PROFILE_RELEASE_OPT_LEVEL=1 \
      cargo build --quiet --locked --release --package cli --bin "$2") || die "commit $1 does not build" "see above"
    as_builder cp "$dir/target/release/$2" "$dir/$2"
  fi
  printf '%s\n' "$dir/$2"
}

# Exports WHERRY_PROGRAM as the tests expect it, with links for the program's other names. It builds `wherry` with the
# profile of `make dist`, unless the variable already names one.
prepare_measured_program() {
  local dir name
  dir=$(realpath -m "$target/measured")
  if [[ -z ${WHERRY_PROGRAM:-} ]]; then
    (cd "$root" && cargo build --profile dist --locked --workspace --bin wherry)
    WHERRY_PROGRAM=$target/dist/wherry
  fi
  [[ -f $WHERRY_PROGRAM && -x $WHERRY_PROGRAM ]] ||
    die "WHERRY_PROGRAM: $WHERRY_PROGRAM is not a program" "name a built wherry, or unset it"
  [[ $WHERRY_PROGRAM -ef $dir/wherry ]] || install -D "$WHERRY_PROGRAM" "$dir/wherry"
  for name in ctl orchestrator agent; do
    ln -f "$dir/wherry" "$dir/$name"
  done
  export WHERRY_PROGRAM=$dir/wherry
}

# The Debian packages this machine lacks, one per line.
missing_packages() {
  have cc || printf '%s\n' gcc
  [[ -e /usr/include/stdlib.h ]] || printf '%s\n' libc6-dev
  [[ -x /bin/busybox ]] && [[ $(ldd /bin/busybox 2>&1) != *"=>"* ]] || printf '%s\n' busybox-static
  PATH=$PATH:/usr/sbin:/sbin have nft || printf '%s\n' nftables
  have dockerd || engine_answers || printf '%s\n' docker.io
}

# install_packages NAME...: as root, on Debian or Ubuntu.
install_packages() {
  local packages=("$@") alone
  on_debian || die "not installed: $*" "install them with this system's package manager"
  [[ $EUID == 0 ]] || die "not installed: $*" "run as root: apt-get install $*"
  say "installing $*"
  apt-get update -qq || say "the package lists could not be refreshed; trying with those at hand"
  # Newer releases keep the docker command in a package of its own, which docker.io only recommends.
  if [[ " $* " == *" docker.io "* ]] && apt-cache show docker-cli >/dev/null 2>&1; then
    packages+=(docker-cli)
  fi
  # What these recommend would bring another kernel, or more daemons.
  for alone in wireguard-tools keepalived prometheus-alertmanager podman; do
    [[ " $* " == *" $alone "* ]] || continue
    DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$alone" >&2 ||
      die "apt-get could not install $alone" "see its message above, then run this again"
  done
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq "${packages[@]}" >&2 ||
    die "apt-get could not install ${packages[*]}" "see its message above, then run this again"
  hash -r
}

# Under cgroup v2, a cgroup passes its controllers on only while it has no processes of its own. In a container, all
# are in the top one, so no container within it could get a memory limit. Only a machine's real root has no cgroup.type.
delegate_cgroups() {
  local top=/sys/fs/cgroup attempt pid controllers
  [[ -w $top/cgroup.type ]] || return 0
  read -ra controllers <"$top/cgroup.controllers"
  mkdir -p "$top/outer"
  # A process may be started while the others are moved.
  for ((attempt = 0; attempt < 20; attempt++)); do
    for pid in $(<"$top/cgroup.procs"); do
      echo "$pid" >"$top/outer/cgroup.procs" || true
    done
    echo "${controllers[*]/#/+}" >"$top/cgroup.subtree_control" && return
  done 2>/dev/null
  die "this container's cgroup controllers cannot be passed on to a Docker Engine" "start the container with --privileged"
}

# Starts the Docker Engine unless it answers already, and waits until it does.
start_engine() {
  engine_answers && return
  engine_hangs && die "the Docker Engine hangs: it tells its version, but not its networks" "restart it: systemctl restart docker"
  [[ $EUID == 0 ]] || die "the Docker Engine does not answer" "as root: systemctl start docker; or let this user reach its socket"
  local log=/var/log/dockerd.log waited
  say "starting the Docker Engine"
  if [[ -d /run/systemd/system ]]; then
    log="journalctl -u docker"
    systemctl start docker || true
  else
    # No service manager, as in many containers: by hand, and it outlives this script.
    delegate_cgroups
    setsid dockerd </dev/null >"$log" 2>&1 &
  fi
  for ((waited = 0; waited < 60; waited++)); do
    engine_answers && return
    sleep 1
  done
  die "the Docker Engine did not answer within a minute" "see why: $log"
}

# Starts an engine beside the machine's, for as long as this script runs; everything that asks DOCKER_HOST uses it.
start_own_engine() {
  own_engine=$(mktemp -d /var/tmp/wherry-engine.XXXXXX)
  trap end_own_engine EXIT
  # As the machine's is set up, but for where its data are.
  { sed -E 's/"data-root": *"[^"]*",?//' /etc/docker/daemon.json 2>/dev/null || echo '{}'; } >"$own_engine/daemon.json"
  setsid dockerd --config-file "$own_engine/daemon.json" --host "unix://$own_engine/docker.sock" \
    --data-root "$own_engine/data" --exec-root "$own_engine/exec" --pidfile "$own_engine/pid" \
    --containerd-namespace wherry-tests --containerd-plugins-namespace wherry-tests-plugins \
    </dev/null >"$own_engine/log" 2>&1 &
  export DOCKER_HOST=unix://$own_engine/docker.sock
  local waited
  for ((waited = 0; waited < 60; waited++)); do
    engine_answers && return
    sleep 1
  done
  cat "$own_engine/log" >&2
  die "an engine of the tests' own did not answer within a minute" "its log is above"
}

end_own_engine() {
  local pid mounted
  pid=$(cat "$own_engine/pid" 2>/dev/null) && kill "$pid" && while [[ -e /proc/$pid ]]; do sleep 0.2; done
  awk -v dir="$own_engine/" 'index($5, dir) == 1 { print $5 }' /proc/self/mountinfo | sort -r | while read -r mounted; do
    umount -l "$mounted"
  done
  rm -rf "$own_engine"
}
