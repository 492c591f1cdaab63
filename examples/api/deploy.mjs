// NODE_EXTRA_CA_CERTS=ca.pem node deploy.mjs FILE
// Applies a project by REST, waits until it is ready, prints its logs and removes it. Needs Node 18 and no package.
import { readFileSync } from "node:fs";

async function call(method, path, body) {
  const response = await fetch(`https://${process.env.WHERRY_API}/v1/${path}`, {
    method,
    headers: { authorization: `Bearer ${process.env.WHERRY_API_TOKEN}` },
    body: JSON.stringify(body),
    signal: AbortSignal.timeout(300_000),
  });
  if (!response.ok) throw new Error(await response.text());
  return response;
}

// The messages of a stream of server-sent events.
async function* stream(path, body) {
  const response = await call("POST", path, body);
  let rest = "";
  for await (const text of response.body.pipeThrough(new TextDecoderStream())) {
    const events = (rest + text).split("\n\n");
    rest = events.pop();
    for (const event of events) {
      if (event.startsWith("event: end")) return;
      if (event.startsWith("event: error")) throw new Error(event);
      if (event.startsWith("data: ")) yield JSON.parse(event.slice(6));
    }
  }
  throw new Error("the stream was cut");
}

const request = JSON.parse(readFileSync(process.argv[2]));
const project = request.project.name;
const { release } = await (await call("PUT", `projects/${project}`, request)).json();
for await (const { projects, services } of stream("Control/WatchSnapshot", { project })) {
  if (projects[0]?.release !== release) throw new Error(`rolled back or replaced: ${services.map((s) => s.rollout?.cause)}`);
  if (services.every((s) => s.one_off || ["running", "complete"].includes(s.state))) break;
}
console.log(`${project} release ${release} is ready`);
for await (const chunk of stream("Control/Logs", { targets: [{ project }] })) {
  for (const lines of chunk.lines) process.stdout.write(Buffer.from(lines.data, "base64"));
}
await call("DELETE", `projects/${project}`);
