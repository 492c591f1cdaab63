# shellcheck shell=bash
# shellcheck disable=SC2016  # the machines' shells expand what is in single quotes
# What `run` does with the machines, one function for each step. Each builds on the one before.
: "${here:?}" "${work:?}" "${tarball:?}" "${package:?}" "${earlier:?}"

apply() {
  ctl apply -f "$here/compose.yaml" --timeout 15m
}

is_whole() {
  [[ $(ctl get nodes -o json | jq '[.items[] | select(.state == "ready")] | length') == 2 ]] &&
    [[ $(ctl get tasks -p app -o json | jq -c '[.items[].state]') == '["ready","ready","ready"]' ]]
}

has_web_on() {
  ctl get tasks -p app -o json | jq -e --arg node "host$1" 'any(.items[]; (.service | endswith("web")) and .node == $node)'
}

# Moves a replica of `web` to that machine, unless it has one.
spread_to() {
  within 600 "all tasks are ready" is_whole
  has_web_on "$1" >/dev/null || ctl rebalance --yes --timeout 10m
  within 600 "all tasks are ready" is_whole
  has_web_on "$1" >/dev/null || fail "host$1 has no replica of web"
}

is_served_by_https() {
  curl --silent --show-error --fail --noproxy '*' --cacert "$work/root.pem" --resolve "app.localhost:443:10.89.0.$1" \
    https://app.localhost/
}

# The second host lacks Docker and nftables, has ufw, and is reached through sudo. The first routes all of 10.0.0.0/8.
set_up() {
  on 1 'ip route add 10.0.0.0/8 via 10.89.0.254'
  on 2 'dpkg --remove --force-depends docker.io nftables && ufw allow 22,80,443,7007,8080/tcp && ufw --force enable' >/dev/null
  ctl cluster init root@host1 --from "$tarball"
  # Everything is slow without hardware support.
  ctl cluster settings --lost-after 60s
  has '172.28.0.0/16 containers' ctl version
  refuses 'add --yes to let ctl run the commands' ctl cluster add ada@host2 --from "$tarball"
  ctl cluster add ada@host2 --from "$tarball" --yes --encrypt --label 'place=rack 1, 100% "$HOME"'
}

# Nothing that the set-up has written may be lost.
early_power_cut() {
  cut_power 2
  power_on 2
  until_booted 2
  # Docker has 4 s to answer a check, which it often misses here.
  within 300 "host2 is back" has 'errors: 0' ctl doctor -o wide
  has 'rack 1, 100% "$HOME"' ctl describe node host2
  on 2 'systemctl start wherry-server && ! systemctl is-active --quiet wherry-server' || fail "a node has started a server"
}

deploy() {
  apply
  has "$PASSWORD" ctl exec app/web cat /run/secrets/password
  ctl gateway root >"$work/root.pem"
  within 120 "HTTPS on host1" is_served_by_https 1
  within 120 "HTTPS on host2" is_served_by_https 2
}

restore_volume() {
  local made=$work/volume
  mkdir -p "$made/implied"
  cp /bin/busybox "$made/implied/ping"
  setcap cap_net_raw=ep "$made/implied/ping"
  mknod "$made/null" c 1 3
  # Without entries for the directories.
  tar --xattrs --xattrs-include='*' -C "$made" -cf "$work/volume.tar" implied/ping null
  ctl volume restore app/data "$work/volume.tar" --yes
  local data=/var/lib/docker/volumes/app_data/_data
  has cap_net_raw=ep on 2 "getcap $data/implied/ping"
  has '755 755 character special file' on 2 "echo \$(stat -c %a $data $data/implied; stat -c %F $data/null)"
}

restart_agent() {
  local before
  spread_to 2
  before=$(containers)
  on 2 'systemctl restart wherry-agent'
  sleep 10
  [[ $(containers) == "$before" ]] || fail "a restart of the agent has touched containers"
}

# reboot_under_load N OTHER
reboot_under_load() {
  local id
  spread_to "$1"
  id=$(boot_id "$1")
  start_load "http://10.89.0.$2:8080/"
  on "$1" 'systemctl reboot' || true
  within 900 "machine $1 has rebooted" has_rebooted "$1" "$id"
  until_booted "$1"
  within 600 "all tasks are ready" is_whole
  stop_load "reboot of host$1"
  has 'all tasks that can run on other nodes have been moved' on "$1" 'journalctl -b -1 -u wherry-agent'
  # A node that is back shows its last statuses until its Docker has listed the containers, which takes a while here.
  within 600 "the data is back" has ping ctl exec app/echo ls /data/implied
}

reboot_node() {
  reboot_under_load 2 1
}

reboot_server() {
  reboot_under_load 1 2
}

# The second host comes back without a memory cgroup, as Raspberry Pi OS has it.
power_cut() {
  spread_to 1
  ctl exec app/echo sh -c 'echo kept >/data/note && sync'
  cut_power 1
  cut_power 2
  power_on 1
  power_on 2 cgroup_disable=memory
  until_booted 1
  until_booted 2
  within 600 "the data is back" has kept ctl exec app/echo cat /data/note
  within 600 "all tasks are ready" is_whole
  within 120 "HTTPS on host2" is_served_by_https 2
  within 120 "top knows of the cgroup" has 'no memory cgroup' ctl top -p app --no-stream
  within 120 "doctor knows of the cgroup" has 'cgroup_enable=memory' ctl doctor
}

remove() {
  local n
  for n in 2 1; do
    on "$n" 'wherry cluster leave --force --yes && wherry cluster uninstall && docker volume prune --all --force >/dev/null'
    on "$n" '! { docker ps -aq; nft list tables | grep wherry; pgrep -l "wherry|^agent|^orchestrator"; ip -br link | grep "^w[hxw]-"
      find /usr/local /etc/systemd /etc/wherry -iname "*wherry*" ! -type d -o -name ctl; } | grep .' || fail "that is left on host$n"
  done
  ctl context remove host1
}

# A host that is refused says why, and has no unit that tries again.
used_token() {
  local line
  on 1 'cat >/root/wherry.deb && dpkg --install /root/wherry.deb' <"$package"
  on 2 'cat >/root/wherry.deb && dpkg --install /root/wherry.deb' <"$package"
  line=$(on 1 'wherry cluster init --listen 10.89.0.1')
  on 2 "$line && wherry cluster leave --force --yes"
  refuses 'was used 1 of 1 times' on 2 "$line"
  on 2 '! systemctl is-enabled --quiet wherry-agent && ! systemctl is-active --quiet wherry-agent wherry-dataplane' ||
    fail "a unit is left on host2"
  has 'already has wherry' on 1 'dpkg --install /root/wherry.deb'
  on 1 'wherry cluster leave --force --yes && dpkg --remove wherry && ! test -e /usr/local/bin/wherry'
  on 2 'dpkg --remove wherry'
}

# Version 0.2.0, set up as its manual says.
set_up_earlier() {
  local n line
  for n in 1 2; do
    tar -C "$earlier" -cf - . | on "$n" 'mkdir -p /root/earlier && tar -C /root/earlier -xf -'
    docker save "$IMAGE" | on "$n" 'docker load'
  done
  line=$(on 1 '/root/earlier/wherry cluster init --listen 10.89.0.1')
  on 2 "$line --encrypt --label place=cellar"
  ctl cluster init root@host1 --from "$tarball"
  ctl cluster settings --lost-after 60s
  within 300 "both nodes are there" has host2 ctl get nodes
  on 1 "IMAGE=$IMAGE PASSWORD=$PASSWORD ctl apply -f - --timeout 15m" <"$here/compose.yaml"
}

echoes() {
  local answer
  echo "$1" >&7 && read -rt 30 answer <&7 && [[ $answer == "$1" ]]
}

has_new_data_plane() {
  on 2 'cmp /proc/$(systemctl show --value -p MainPID wherry-dataplane)/exe /usr/local/bin/wherry'
}

upgrade() {
  local before
  spread_to 2
  before=$(containers)
  exec 7<>/dev/tcp/10.89.0.2/7007
  echoes before || fail "the echo service does not answer"
  start_load http://10.89.0.{1,2}:8080/
  ctl cluster upgrade root@host1 ada@host2 --from "$tarball"
  within 120 "the data plane is replaced" has_new_data_plane
  stop_load "upgrade from 0.2.0"
  echoes after || fail "the upgrade has closed a connection"
  [[ $(containers) == "$before" ]] || fail "the upgrade has touched containers"
  has cellar ctl describe node host2
  has wireguard ctl get nodes -o wide
  # The earlier data plane still runs, for the open connection.
  on 2 'kill -KILL $(systemctl show --value -p MainPID wherry-dataplane)'
  within 120 "systemd restarts the data plane" has NRestarts=1 on 2 'systemctl show -p NRestarts wherry-dataplane'
  within 120 "the new data plane serves" curl --silent --fail --noproxy '*' http://10.89.0.2:8080/
  has wherry-dataplane.service on 2 'cat /proc/$(cat /var/lib/wherry/agent/dataplane/pid)/cgroup'
  exec 7>&-
}

# As docs/guides/upgrade.md says.
go_back() {
  local before backups=("$HOME"/.local/state/wherry/backups/*)
  before=$(containers)
  on 2 'wherry cluster upgrade --undo'
  refuses '--force' on 1 'wherry cluster upgrade --undo'
  on 1 'wherry cluster upgrade --undo --force'
  on 1 'cat >/root/backup && wherry server restore /root/backup --listen 10.89.0.1 --yes --timeout 3m' <"${backups[0]}"
  within 600 "all tasks are ready" is_whole
  has 'server  0.1.0' ctl version
  [[ $(containers) == "$before" ]] || fail "going back has touched containers"
}
