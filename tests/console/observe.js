// Runs before the console's own code. It reports violations of the content security policy, and keeps what the API
// answers, because Playwright cannot read the body of a stream that is still open.

addEventListener("securitypolicyviolation", ({ violatedDirective, blockedURI }) => {
  reportError(new Error(`the policy's ${violatedDirective} has blocked ${blockedURI}`));
});

performance.setResourceTimingBufferSize(10_000);

window.answers = [];
window.fetch = new Proxy(fetch, {
  async apply(original, _, [url, options]) {
    const answer = { call: String(url).replace("v1/", ""), text: "" };
    answers.push(answer);
    const response = await original(url, options);
    const kept = new WritableStream({
      write(text) {
        answer.text += text;
      },
    });
    // The page aborts its streams when it leaves a view.
    response.clone().body?.pipeThrough(new TextDecoderStream()).pipeTo(kept).catch(() => {});
    return response;
  },
});
