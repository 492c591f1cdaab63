# shellcheck shell=bash
# shellcheck disable=SC2016  # the machines' shells expand what is in single quotes
# The steps that follow docs/tutorial.md from one new machine to three, with a preview and a confined build.
# They need machines that no other step has used.
# The cluster's own CA stands in for Let's Encrypt, Gitea for GitHub, and MinIO for S3.
: "${root:?}" "${work:?}" "${tarball:?}" "${gitea:?}"

shop=$work/shop
forge=https://10.89.0.254:3000
export GIT_CONFIG_GLOBAL=$work/.gitconfig GIT_SSL_CAINFO=$work/gitea/ca.pem

tutorial() {
  prepare_tutorial
  follow '## 1. ' '## 3. '
  visits_were 'Hello 1,Welcome 2,Welcome 3'
  # Not before, so that the first part has had to ship its images.
  load_base 1
  follow '## 3. ' '## 6. '
  visits_were 'Hi 4,Hi 5,Hi 5'
  within 60 "the test message arrives" grep -q /team "$work/received"

  power_on 3
  until_booted 3
  load_base 2
  load_base 3
  follow '## 6. ' 'ctl prints A and NS records'
  within 600 "the standby copy is taken" has_standby
  # No parent delegates the zone here, so each host is asked itself. They all run systemd-resolved.
  local n
  for n in 1 2 3; do
    within 300 "host$n answers for the zone" lists_all_hosts "$n"
    has 'Hi! You' visit shop.example.com "$n"
  done
}

# A preview has its own data, and reaches less than production does.
preview() {
  local dial='exec 3<>/dev/tcp/10.89.0.254/3000'
  ctl preview enable shop --domain previews.test
  (cd "$shop" && ctl apply --preview pr-1 --timeout 20m)
  within 300 "the preview answers" has 'You are visitor' visit web--shop-pr-1.previews.test 2
  ctl exec shop/redis -- bash -c "$dial"
  refuses 'Connection refused' ctl exec shop-pr-1/redis -- bash -c "$dial"
  within 120 "the refusal is named" has 'which previews may not reach' ctl why shop-pr-1/redis
  ctl preview remove pr-1 -p shop
}

# A build from Git reaches no private address, and takes no more memory than its host can spare.
confined_builds() {
  build_fails_with 'which builds from Git may not reach' "RUN bash -c 'exec 3<>/dev/tcp/10.89.0.254/3000'"
  build_fails_with 'memory' 'RUN tail /dev/zero'
  local n kills=
  for n in 1 2 3; do
    kills+=$(on "$n" 'journalctl --dmesg --grep oom-kill: || true')
  done
  [[ $kills == *oom_memcg=/wherrybuilds.slice* && $kills != *global_oom* ]] || fail "the build had no limit: $kills"
  has 'Hi! You' visit shop.example.com 1
}

clean_up_tutorial() {
  follow '## Clean up' 'You can then'
  [[ -z $(ctl get projects -o name) ]] || fail "a project is left"
}

prepare_tutorial() {
  mkdir "$shop"
  : >"$work/aliases"
  start_s3
  start_receiver
  start_gitea
  printf '[user]\nname = Ada\nemail = ada@example.test\n' >"$GIT_CONFIG_GLOBAL"
  # The last line is in place of the one in /etc/hosts.
  printf 'silent\nshow-error\nnoproxy *\nresolve shop.example.com:443:10.89.0.1\n' >"$work/.curlrc"
  # What a reader would fill in, and more time for emulated machines.
  sed -E -e '/^### With a domain/,/^### Without a domain/d' \
    -e "s|^ctl cluster (init\|add) .*|& --from $tarball|" \
    -e 's|^ctl cluster init .*|&\nctl cluster settings --lost-after 60s|' \
    -e 's/^ctl (apply|rebalance)$/& --timeout 20m/' \
    -e 's|^( +health: .*)\}$|\1, interval: 20s, timeout: 20s, start_period: 3m}|' \
    -e 's/(FROM|image:) (python|redis):/\1 wherry-test\/\2:/' \
    -e "s|origin https://github.com|origin https://ada:$(<"$shop/token.txt")@${forge#*//}|" \
    -e "s|https://github.com/ada/shop|$forge/ada/shop --ca $work/gitea/ca.pem|" \
    -e "s|https://s3.example.com|http://10.89.0.254:9000|; s/YOUR_KEY_ID/tester/; s/YOUR_SECRET_KEY/${PASSWORD:?}/" \
    -e 's|https://hooks.slack.com/.*|http://10.89.0.254:8080/team|' "$root/docs/tutorial.md" >"$work/tutorial.md"
}

# follow FROM UNTIL: carries out the blocks between the lines that begin so, as the Docker test `tutorial` does.
follow() {
  local line info block is_inside=
  : >"$work/printed"
  while IFS= read -r line; do
    if [[ $line != '```'* ]]; then
      block+=$line$'\n'
    elif [[ -z $is_inside ]]; then
      is_inside=1 info=${line#'```'} block=
    else
      is_inside=
      carry_out "$info" "$block" </dev/null
    fi
  done < <(sed -n "/^$1/,/^$2/p" "$work/tutorial.md")
}

# carry_out INFO BLOCK
carry_out() {
  local file=$shop/${1#* title=} wanted=0 status=0
  if [[ $1 == *' title='* ]]; then
    # A later block replaces the file from its own first line on.
    [[ ! -e $file ]] || sed -i "/^${2%%$'\n'*}\$/,\$d" "$file"
    printf '%s' "$2" >>"$file"
  elif [[ ${1%% *} == sh ]]; then
    [[ $1 != *exit=* ]] || wanted=${1#*exit=}
    say "at $SECONDS s: ${2%%$'\n'*}"
    (cd "$shop" && bash -O expand_aliases -ec $'. ../aliases\n'"$2"'alias >../aliases') 2>&1 | tee -a "$work/printed" || status=$?
    ((status == wanted)) || fail "exit code $status from: $2"
  fi
}

visits_were() {
  local seen
  seen=$(sed -nE 's/^(.*)! You are visitor (.*)\.$/\1 \2/p' "$work/printed" | paste -sd,)
  [[ $seen == "$1" ]] || fail "the visits were $seen, not $1"
}

# visit NAME N
visit() {
  curl --fail --max-time 120 --cacert "$shop/root.pem" --connect-to "$1:443:10.89.0.$2" "https://$1/"
}

# The machines reach no registry.
load_base() {
  docker save wherry-test/python:3.11-slim wherry-test/redis:7 | on "$1" 'docker load'
}

has_standby() {
  ctl get volumes -o json | jq -e 'any(.items[].standby; .taken_at)'
}

lists_all_hosts() {
  [[ $(kdig +short "@10.89.0.$1" apps.example.com | sort | paste -sd' ') == '10.89.0.1 10.89.0.2 10.89.0.3' ]]
}

# build_fails_with TEXT STEP: pushes a commit with that step, and reverts it.
build_fails_with() {
  echo "$2" >>"$shop/Dockerfile"
  git -C "$shop" commit --quiet --all --message 'Add a step'
  git -C "$shop" push --quiet
  refuses "$1" ctl source sync shop
  git -C "$shop" revert --no-edit HEAD >/dev/null
}

# Accepts every request, and writes its client and path to `received`.
start_receiver() {
  python3 -u - >"$work/received" 2>&1 <<'END' &
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

class Receiver(BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        print(self.client_address[0], self.path)
        self.send_response_only(200)
        self.end_headers()

    do_POST = do_GET

ThreadingHTTPServer(("10.89.0.254", 8080), Receiver).serve_forever()
END
}

# With the private repository ada/shop, whose token is in `token.txt`.
start_gitea() {
  local dir=$work/gitea key=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1)
  # Gitea refuses to run as root.
  local run=(setpriv --reuid 65534 --regid 65534 --clear-groups env -u GIT_CONFIG_GLOBAL "HOME=$dir" USER=nobody
    "$dir/gitea" --config "$dir/app.ini" --work-path "$dir")
  chmod o+x "$work"
  install -D "$gitea" "$dir/gitea"
  printf '%s\n' 'RUN_USER = nobody' '[server]' 'PROTOCOL = https' 'HTTP_ADDR = 10.89.0.254' "ROOT_URL = $forge/" \
    "CERT_FILE = $dir/server.pem" "KEY_FILE = $dir/server.key" 'OFFLINE_MODE = true' '[database]' 'DB_TYPE = sqlite3' \
    '[security]' 'INSTALL_LOCK = true' '[cron.update_checker]' 'ENABLED = false' >"$dir/app.ini"
  {
    "${key[@]}" -subj /CN=ca -keyout "$dir/ca.key" -out "$dir/ca.pem"
    "${key[@]}" -subj /CN=gitea -keyout "$dir/server.key" -out "$dir/server.pem" -CA "$dir/ca.pem" -CAkey "$dir/ca.key" \
      -addext subjectAltName=IP:10.89.0.254 -addext basicConstraints=CA:FALSE
    chown -R 65534:65534 "$dir"
    "${run[@]}" migrate
    "${run[@]}" admin user create --username ada --email ada@example.test --random-password --must-change-password=false
  } >"$work/gitea.log" 2>&1
  "${run[@]}" admin user generate-access-token --username ada --scopes all --raw >"$shop/token.txt"
  "${run[@]}" web >>"$work/gitea.log" 2>&1 &
  within 120 "Gitea answers" curl --silent --fail --noproxy '*' --cacert "$dir/ca.pem" --oauth2-bearer "$(<"$shop/token.txt")" \
    --json '{"name": "shop", "private": true}' "$forge/api/v1/user/repos"
}
