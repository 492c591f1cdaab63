#!/usr/bin/env bash
# deploy.sh FILE [SERVICE IMAGE]: applies a project by REST and waits until it is ready. Needs curl 7.76 and jq.
# Reads WHERRY_API (HOST:PORT), WHERRY_API_TOKEN, WHERRY_CA (a file) and WHERRY_WAIT (seconds, 300).
set -euo pipefail
answer=$(mktemp)
trap 'rm -f "$answer"' EXIT

# The token goes through a file descriptor, so that `ps` does not show it.
call() {
  curl -sS --fail-with-body --retry 5 --max-time 40 --cacert "$WHERRY_CA" -o "$answer" \
    -H @<(echo "authorization: Bearer $WHERRY_API_TOKEN") "https://$WHERRY_API/v1/$1" "${@:2}" ||
    { cat "$answer" >&2; exit 1; }
}

name=$(jq -r .project.name "$1")
jq --arg client "$(od -An -N8 -tu8 /dev/urandom | tr -d ' ')" --arg service "${2:-}" --arg image "${3:-}" '
  .request = {client: $client, sequence: 1}
  | if $service == "" then . else .project.services[$service].container.image = $image end' "$1" |
  call "projects/$name" -X PUT --data-binary @-
release=$(jq -r .release "$answer")
jq -r '.notices[]' "$answer" >&2

while :; do
  call "snapshot?project=$name"
  state=$(jq -r --arg release "$release" '
    if .projects[0].release != $release then "rolled back or replaced"
    elif any(.services[]; .state == "paused") then "paused"
    elif all(.services[]; .one_off or .state == "running" or .state == "complete") then "ready"
    else "not ready" end' "$answer")
  [[ $state == "not ready" && $SECONDS -lt ${WHERRY_WAIT:-300} ]] || break
  sleep 1
done
echo "$name release $release is $state"
[[ $state != ready ]] || exit 0
jq -r '.services[] | "\(.key.service): \(.state) \(.reason) \(.rollout.cause // "")", .rollout.log[]?' "$answer" >&2
exit 1
