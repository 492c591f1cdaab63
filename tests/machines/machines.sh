# shellcheck shell=bash
# Boots, reaches and watches the virtual machines. Sourced by `run`, which sets `image`, `qemu` and `work`.
: "${image:?}" "${qemu:?}" "${work:?}"

# The machines' clocks run this many times slower, so that to their programs the processor is that much faster.
slowdown=${WHERRY_SLOWDOWN:-1} begun=$EPOCHSECONDS
# Slow clocks begin ahead. S3 refuses a client that is 15 minutes behind, and no certificate is valid before its issue.
lead=$((slowdown > 1 ? 600 : 0))

fail() {
  printf 'FAILED: %s\n' "$1" >&2
  exit 1
}

[[ $slowdown == 1 || ${WHERRY_ACCEL:-tcg} == tcg ]] || fail "WHERRY_SLOWDOWN cannot slow the clock of KVM"

# within SECONDS WHAT COMMAND...: repeats the command until it succeeds. These are the machines' seconds.
within() {
  local end=$((SECONDS + $1 * slowdown)) what=$2
  shift 2
  until "$@" >"$work/last" 2>&1; do
    ((SECONDS < end)) || fail "never: $what: $(tail -n 20 "$work/last")"
    sleep 2
  done
}

# has TEXT COMMAND...: the command succeeds, and its output has the text.
has() {
  local text=$1 said
  shift
  said=$("$@" 2>&1) && [[ $said == *"$text"* ]] && return
  printf 'no "%s" from %s:\n%s\n' "$text" "$*" "$said" >&2
  return 1
}

# refuses TEXT COMMAND...: the command fails, and its output has the text.
refuses() {
  local text=$1 said
  shift
  if said=$("$@" 2>&1) || [[ $said != *"$text"* ]]; then
    fail "$* should be refused with \"$text\": $said"
  fi
}

# on N SCRIPT: runs it as root on that machine.
on() {
  ssh -o ConnectTimeout=20 "root@host$1" "$2"
}

wire() {
  local n
  ip link set lo up
  ip link add switch up type bridge
  ip address add 10.89.0.254/24 dev switch
  # The machines' default route ends here. A refusal is quicker than silence.
  sysctl -qw net.ipv4.ip_forward=1 net.ipv4.icmp_ratemask=0
  mkdir "$work/bin"
  # ssh finds its configuration by the user's account, whatever HOME is.
  printf '#!/bin/sh\nexec %s -F %s "$@"\n' "$(command -v ssh)" "$work/ssh_config" >"$work/bin/ssh"
  chmod +x "$work/bin/ssh"
  for n in 1 2 3; do
    ip tuntap add "tap$n" mode tap
    ip link set "tap$n" up master switch
    cp --sparse=always "$image/disk" "$work/disk$n"
    printf 'Host host%s\n  HostName 10.89.0.%s\n' "$n" "$n" >>"$work/ssh_config"
  done
  printf 'Host *\n  IdentityFile %s\n  UserKnownHostsFile %s\n  StrictHostKeyChecking accept-new\n  LogLevel ERROR\n' \
    "$image/key" "$work/known_hosts" >>"$work/ssh_config"
  export PATH=$work/bin:$PATH
}

# power_on N [KERNEL-OPTION]
power_on() {
  local slow='mitigations=off systemd.default_timeout_start_sec=600 systemd.default_device_timeout_sec=600'
  local clock=() now
  ((slowdown == 1)) || clock=(env "LD_PRELOAD=$(echo /usr/lib/*/faketime/libfaketimeMT.so.1)" FAKETIME_DISABLE_SHM=1
    "FAKETIME=+0 x$(jq -n "1 / $slowdown")")
  now=$(date --utc --date "@$((begun + lead + (EPOCHSECONDS - begun) / slowdown))" +%FT%T)
  "${clock[@]}" "$qemu" -rtc "base=$now,clock=vm" -accel "${WHERRY_ACCEL:-tcg}" -cpu max,-la57 -m 2048 -nodefaults -display none \
    -serial "file:$work/console$1" -daemonize -pidfile "$work/pid$1" -kernel "$image/vmlinuz" -initrd "$image/initrd" \
    -append "root=/dev/vda rw console=ttyS0 systemd.hostname=host$1 $slow ${2:-}" \
    -drive "file=$work/disk$1,format=raw,if=virtio,cache=unsafe" -device virtio-rng-pci \
    -netdev "tap,id=n,ifname=tap$1,script=no,downscript=no" -device "virtio-net-pci,romfile=,netdev=n,mac=52:54:00:00:00:0$1"
}

# What the machine has not written to its disk is lost.
cut_power() {
  local pid
  pid=$(<"$work/pid$1")
  kill -KILL "$pid"
  within 30 "machine $1 is off" test ! -e "/proc/$pid/fd/0"
}

until_booted() {
  within 900 "machine $1 has booted" on "$1" 'systemctl is-system-running | grep -qxE "running|degraded"'
}

boot_id() {
  on "$1" 'cat /proc/sys/kernel/random/boot_id'
}

# has_rebooted N BOOT-ID
has_rebooted() {
  local now
  now=$(boot_id "$1") && [[ $now != "$2" ]]
}

# start_load URL...: asks each of them several times a second, on a new connection each time.
start_load() {
  rm -f "$work/stop" "$work/load"
  while [[ ! -e $work/stop ]]; do
    for url in "$@"; do
      curl --silent --noproxy '*' --max-time 20 --output /dev/null --write-out '%{http_code} %{errormsg}\n' "$url" || true
    done
    sleep 0.2
  done >"$work/load" &
  load=$!
}

# stop_load WHAT: no request may have failed.
stop_load() {
  local all failed
  touch "$work/stop"
  wait "$load"
  all=$(wc -l <"$work/load")
  failed=$(grep -vc '^200' "$work/load" || true)
  printf '%s: %s of %s requests failed\n' "$1" "$failed" "$all"
  ((failed == 0 && all >= 20)) || fail "$(grep -vn '^200' "$work/load" | head)"
}

# Names, ids and start times of the containers on both machines.
containers() {
  local n
  for n in 1 2; do
    # shellcheck disable=SC2016  # the machine's shell expands it
    on "$n" 'docker inspect -f "{{.Name}} {{.Id}} {{.State.StartedAt}}" $(docker ps -q) | sort'
  done
}
