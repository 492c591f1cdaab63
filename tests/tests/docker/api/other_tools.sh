#!/usr/bin/env bash
# `make api`: a client that is generated from the description, and schemathesis.
set -euo pipefail
TOKEN=$(ctl token create program --role deployer --ca-file ca.pem)
export TOKEN
curl -fsS --cacert ca.pem "https://$WHERRY_API/v1/openapi.json" -o openapi.json
openapi-python-client generate --path openapi.json --meta none --output-path made --fail-on-warning
python3 - <<'END'
import os, ssl
from client import ADDRESS, project, until
from made import AuthenticatedClient
from made.api.control import apply_project, delete_project, get_snapshot
from made.models import ApplyProjectRequest

client = AuthenticatedClient(f"https://{ADDRESS}", os.environ["TOKEN"], verify_ssl=ssl.create_default_context(cafile="ca.pem"))
assert apply_project.sync("made", client=client, body=ApplyProjectRequest.from_dict(project("made"))).release == "1"
until(lambda: get_snapshot.sync(client=client, project="made").projects[0].state == "running")
assert delete_project.sync("made", client=client).changed
assert delete_project.sync("nonesuch", client=client).refusal.reason == "not-found"
END
# Streams do not end, so they are left to generated.py.
schemathesis run openapi.json --url "https://$WHERRY_API" --tls-verify ca.pem --header "authorization: Bearer $TOKEN" \
  --exclude-operation-id-regex 'Watch|Logs' --phases fuzzing --max-examples 50 --suppress-health-check all \
  --checks not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance
