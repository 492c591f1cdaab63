# shellcheck shell=bash
# The step `copies`: standby copies, a move, a promotion and a backup, under the agent's unit and on cgroup v2.
# It needs only `set_up` before it, and removes its project afterwards.
: "${here:?}" "${work:?}" "${minio:?}"

volumes=/var/lib/docker/volumes

copies() {
  local s3 first=1 second=2 files
  start_s3
  ctl backup target add far s3:http://10.89.0.254:9000/backups --env-file "$work/keys" --new-password-file "$work/password"
  ctl apply -f "$here/ledger.yaml" --timeout 15m
  on 1 "test -d $volumes/ledger_a" || first=2 second=1
  # Each of these needs another capability of the unit.
  on "$first" "cd $volumes/ledger_a/_data && mkdir kept && cd kept && cp /bin/true ping && mknod null c 1 3 && ln ping link &&
    chown -R 70:71 . && chmod 2750 . ping && setcap cap_net_raw=ep ping"
  files=$(kept_files "$first")

  say "a standby copy, at $SECONDS s"
  until_paused "$first"
  within 300 "the standby copy has the files" on "$second" 'ls /var/lib/docker/wherry-copies/*/standby-*/copy/root/*/ledger_a/kept'
  within 300 "the standby copy is good" has_standby_on "$second"
  ctl get volumes -o json | jq -c 'first(.items[].standby | values)'

  say "a move, at $SECONDS s"
  ctl volume move ledger/a ledger/b --to "host$second" --yes
  continues_on "$second" "$files"

  say "a backup, at $SECONDS s"
  ctl backup run ledger
  ctl backup verify
  on "$second" 'ls -d /var/lib/docker/wherry-copies/*/restic.cache/*/index'
  on "$second" "rm -r $volumes/ledger_a/_data/kept"
  ctl backup restore ledger --yes
  continues_on "$second" "$files"

  say "a promotion, at $SECONDS s"
  until_paused "$second"
  within 300 "the standby copy has the files" on "$first" 'ls /var/lib/docker/wherry-copies/*/standby-*/copy/root/*/ledger_a/kept'
  within 300 "the standby copy is good" has_standby_on "$first"
  ctl stop ledger/db
  within 300 "a volume is deleted" on "$second" 'docker ps -aqf volume=ledger_b | xargs -r docker rm -f; docker volume rm ledger_b'
  within 300 "the volume is missed" has volume-missing ctl events
  ctl volume promote ledger/b --yes
  on "$first" "cd $volumes && echo \$((\$(cat ledger_a/_data/n) - \$(cat ledger_b/_data/n)))" | grep -qx '[01]' || fail "the copy is torn"
  ctl start ledger/db
  continues_on "$first" "$files"

  ctl delete project ledger --volumes --yes
  ctl backup target remove far
  kill "$s3"
}

# Sets `s3` to its process.
start_s3() {
  printf 'AWS_ACCESS_KEY_ID=tester\nAWS_SECRET_ACCESS_KEY=%s\n' "${PASSWORD:?}" >"$work/keys"
  MINIO_ROOT_USER=tester MINIO_ROOT_PASSWORD=$PASSWORD MINIO_BROWSER=off MINIO_UPDATE=off \
    "$minio" server "$work/s3" --address 10.89.0.254:9000 >"$work/s3.log" 2>&1 &
  s3=$!
  within 120 "S3 answers" curl --silent --fail --noproxy '*' 10.89.0.254:9000/minio/health/cluster
}

kept_files() {
  on "$1" "cd $volumes/ledger_a/_data/kept && stat -c '%n %F %u %g %a %h' . * && getcap ping && md5sum ping"
}

has_standby_on() {
  ctl get volumes -o json | jq -e --arg node "host$1" 'any(.items[].standby; .place == $node and .taken_at and (.problem // "") == "")'
}

# Waits until the kernel reports the container as frozen.
until_paused() {
  on "$1" 'bash -s' <<'END' || fail "the service on host$1 was never paused"
events=/sys/fs/cgroup/system.slice/docker-$(docker inspect -f '{{.Id}}' ledger-db-1).scope/cgroup.events
until [[ $(<"$events") == *'frozen 1'* ]]; do ((SECONDS < 300)) || exit; done
END
}

# continues_on N FILES
continues_on() {
  local count
  diff <(echo "$2") <(kept_files "$1") || fail "the files on host$1 differ"
  count=$(on "$1" "cat $volumes/ledger_b/_data/n")
  within 300 "the service writes on host$1" on "$1" "test \$(cat $volumes/ledger_b/_data/n) -gt $count"
}
