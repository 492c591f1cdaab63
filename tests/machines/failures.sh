# shellcheck shell=bash
# shellcheck disable=SC2016  # the machines' shells expand what is in single quotes
# The steps in which one of three servers fails, or is starved by a container. Each needs `three_servers` before it.
: "${here:?}" "${work:?}" "${tarball:?}" "${slowdown:?}"

locked_kib() {
  on "$1" 'cat "/proc/$(systemctl show --value -p MainPID wherry-server)/status"' | awk '/^VmLck:/ { print $2 }'
}

three_servers() {
  start_receiver
  power_on 3
  ctl cluster init root@host1 --from "$tarball"
  ctl cluster settings --lost-after 60s
  until_booted 3
  [[ $(locked_kib 1) == 0 ]] || fail "a single server has locked memory"
  ctl cluster add root@host2 root@host3 --server --from "$tarball"
  (($(locked_kib 1) > 0)) || fail "the first server has not locked its program"
}

# The number of the machine that runs a service's one ready replica.
machine_of() {
  ctl get tasks -p "${1%/*}" -o json |
    jq -er --arg service "${1#*/}" 'first(.items[] | select(.service == $service and .state == "ready") | .node | ltrimstr("host"))'
}

# runs_elsewhere SERVICE N
runs_elsewhere() {
  local now
  now=$(machine_of "$1") && [[ $now != "$2" ]]
}

has_three_nodes() {
  [[ $(ctl get nodes -o json | jq '[.items[] | select(.state == "ready")] | length') == 3 ]]
}

leading_machine() {
  ctl get servers -o json | jq -er '.items[] | select(.role == "leader") | .hostname | ltrimstr("host")'
}

# The container calls the switch, which a host that is cut off from the other two still reaches.
fence() {
  local old left calls
  ctl apply -f "$here/fenced.yaml" --timeout 15m
  old=$(machine_of fenced/one)
  within 120 "the container calls" grep -q "^10.89.0.$old /fenced" "$work/received"
  nft "table bridge cut { chain between { type filter hook forward priority 0; iif tap$old drop; oif tap$old drop; }; }"
  within 600 "it is replaced" runs_elsewhere fenced/one "$old"
  within 120 "the replacement calls" grep -q "^10.89.0.[^$old] /fenced" "$work/received"
  left=$(on "$old" 'docker ps -qf name=fenced-one')
  [[ -z $left ]] || fail "the old container still runs"
  nft delete table bridge cut
  within 600 "host$old is back" has_three_nodes
  calls=$(grep /fenced "$work/received" | uniq)
  [[ -z $(sort <<<"$calls" | uniq --repeated) ]] || fail "two containers took turns: $calls"
  ctl delete project fenced --yes
}

query() {
  timeout 300 ctl exec bank/db -- psql -h 127.0.0.1 -U postgres -qAtc "$1"
}

is_in_sync() {
  ctl get volumes -p bank -o json | jq -e 'any(.items[].standby; .in_sync)' &&
    [[ $(query 'select sync_state from pg_stat_replication') == sync ]]
}

# The database's host loses its power right after a commit.
postgres_failover() {
  local old
  ctl apply -f "$here/bank.yaml" --timeout 20m
  within 900 "the follower is in sync" is_in_sync
  old=$(machine_of bank/db)
  query 'create table payments as select generate_series(1, 1000)'
  is_in_sync >/dev/null || fail "the follower has fallen behind"
  cut_power "$old"
  within 900 "the follower is promoted" runs_elsewhere bank/db "$old"
  within 300 "the commit is there" has 1000 query 'select count(*) from payments'
  query 'insert into payments values (0)'
  power_on "$old"
  until_booted "$old"
  within 600 "host$old is back" has_three_nodes
  within 900 "a new follower is in sync" is_in_sync
  has abandoned ctl volume list -p bank
  has 1001 query 'select count(*) from payments'
  ctl delete project bank --volumes --yes
}

# The servers' term, which each election raises, and the processes of Wherry and Docker on a machine.
control_plane() {
  ctl get servers -o json | jq '[.items[].term] | max'
  on "$1" 'systemctl show --value -p MainPID wherry-server wherry-agent wherry-dataplane docker'
}

is_busiest() {
  ctl top --no-stream -o json | jq -e '.items | max_by(.cpu_millis) | (.name | startswith("hogs/cpu")) and .cpu_millis > 500'
}

# What `ctl why` says of a service, once its container has been restarted.
restart_cause() {
  ctl get tasks -p "${1%/*}" -o json | jq -e --arg service "${1#*/}" 'any(.items[]; .service == $service and .restarts > 0)' &&
    ctl why "$1"
}

# leads N: if another machine does, its server is killed. A planned stop would always choose the same successor.
leads() {
  local now
  now=$(leading_machine) || return
  [[ $now != "$1" ]] || return 0
  on "$now" 'systemctl kill --signal KILL wherry-server'
  return 1
}

# On the leader's host, a container takes all of the processor, and then another all of the memory.
hogs() {
  within 600 "all hosts are there" has_three_nodes
  # On emulated machines, the start of a container can cause an election.
  HOST=host2 ctl apply -f "$here/hogs.yaml" --timeout 15m
  cpu_hog
  memory_hog
  ctl delete project hogs --yes
}

cpu_hog() {
  local before
  ctl exec hogs/cpu touch /go
  within 600 "host2 leads" leads 2
  within 300 "top names the container" is_busiest
  before=$(control_plane 2)
  # The length of the load is the subject of this test.
  sleep $((60 * slowdown))
  [[ $(control_plane 2) == "$before" ]] || fail "a busy processor has disturbed the servers: $(ctl events)"
  ctl stop hogs/cpu
}

# How often a machine's server has waited for a page of its program, and how many pages the kernel has taken from it.
paging() {
  on "$1" 'grep -E "^(pgmajfault|pgsteal) " "/sys/fs/cgroup$(systemctl show --value -p ControlGroup wherry-server)/memory.stat"'
}

memory_hog() {
  local before pages
  within 600 "host2 leads" leads 2
  before=$(control_plane 2)
  pages=$(paging 2)
  has /dev/kmsg on 2 'ls -l /proc/$(systemctl show --value -p MainPID wherry-agent)/fd'
  ctl exec hogs/memory touch /go
  within 900 "the container is killed" has ', out of memory' restart_cause hogs/memory
  within 300 "the host recovers" has_three_nodes
  [[ $(paging 2) == "$pages" ]] || fail "the server has lost pages: from $pages to $(paging 2)"
  [[ $(control_plane 2) == "$before" ]] || fail "a lack of memory has disturbed the servers: $(ctl events)"
  on 2 'journalctl --grep "stalls for lack|Out of memory" || true'
}
