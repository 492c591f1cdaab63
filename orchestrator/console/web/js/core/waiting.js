// Waits for time to pass, or for the tab to be visible. Every wait ends early when its signal is aborted.

/**
 * @param {number} ms
 * @param {AbortSignal} [signal]
 * @returns {Promise<void>}
 */
export function sleep(ms, signal) {
  return new Promise((resolve) => {
    const timer = setTimeout(finish, signal?.aborted ? 0 : ms);
    signal?.addEventListener("abort", finish);
    function finish() {
      clearTimeout(timer);
      signal?.removeEventListener("abort", finish);
      resolve();
    }
  });
}

/**
 * Starts `work` whenever the tab is visible, and aborts it when the tab is hidden. Over HTTP/1.1 all tabs share six
 * connections, so hidden tabs must not hold any.
 * @param {AbortSignal} signal
 * @param {(visible: AbortSignal) => unknown} work
 */
export function whileVisible(signal, work) {
  let running = new AbortController();
  const update = () => {
    running.abort();
    running = new AbortController();
    if (!document.hidden && !signal.aborted) work(running.signal);
  };
  document.addEventListener("visibilitychange", update, { signal });
  signal.addEventListener("abort", update);
  update();
}
