// One shell in a container: receives its screen, and sends input in order. It stays open in a hidden tab.

import { redraw } from "../core/dom.js";
import { messageOf } from "../core/format.js";
import { call, stream } from "../data/api.js";
import { screenRow, scrolledRow } from "./rows.js";

const SCROLLBACK_ROWS = 1000;
/** At most 48 kB as UTF-8, and never half of a surrogate pair. */
const ONE_WRITE = /^.{0,12000}/su;

export class TerminalConnection {
  /** @type {Api.TerminalFrame | undefined} The latest one. */
  frame;
  /** @type {Tag[]} */
  rows = [];
  /** @type {Tag[]} */
  scrollback = [];
  /** Why it is over; empty while it is open. */
  ending = "";
  /** Why input may have been lost. */
  problem = "";
  /** Whether the screen is scrolled to its end. */
  isAtEnd = true;
  #closing = new AbortController();
  #unsent = "";
  #isWriting = false;
  #size;
  #sentSize;

  /** @param {Api.ServiceKey} service @param {number | undefined} slot @param {Api.TerminalSize} size */
  constructor(service, slot, size) {
    this.#size = size;
    this.#sentSize = size;
    const { signal } = this.#closing;
    // Ctrl+W deletes a word in a shell, but browsers close the tab.
    addEventListener("beforeunload", (event) => event.preventDefault(), { signal });
    stream("Console/OpenTerminal", { service, slot, size }, signal, (frame) => this.#receive(frame)).then(
      () => this.close(),
      (error) => this.close(`The terminal ${this.frame ? "was cut off" : "could not be opened"}: ${messageOf(error)}`),
    );
  }

  close(why = "The terminal is closed.") {
    this.ending ||= why;
    // The screen can no longer be resized, so blank rows would push the last output out of view.
    this.rows = this.rows.slice(0, this.rows.findLastIndex(({ children }) => children.flat().length > 0) + 1);
    this.#closing.abort();
    redraw();
  }

  /** @param {string} text */
  type(text) {
    this.#unsent += text.toWellFormed();
    this.isAtEnd = true;
    this.#write();
  }

  /** @param {Api.TerminalSize} size */
  resize(size) {
    if (size.columns === this.#size.columns && size.rows === this.#size.rows) return;
    this.#size = size;
    this.#write();
  }

  /** @param {Api.TerminalFrame} frame */
  #receive(frame) {
    this.frame = frame;
    const length = frame.size?.rows ?? this.rows.length;
    this.rows = Array.from({ length }, (_, index) => this.rows[index] ?? screenRow([]));
    for (const { index, spans } of frame.rows) this.rows[index] = screenRow(spans);
    this.scrollback = [...this.scrollback, ...frame.scrolled.map(scrolledRow)].slice(-SCROLLBACK_ROWS);
    if (frame.end) this.close(frame.end.problem || `The shell has exited with code ${frame.end.exit_code}.`);
    this.#write();
    redraw();
  }

  /** Input is never resent, because it might be typed twice. What waited behind a failed write is dropped with it. */
  async #write() {
    if (this.#isWriting || !this.frame) return;
    this.#isWriting = true;
    while (!this.ending && (this.#unsent || this.#size !== this.#sentSize)) {
      const text = this.#unsent.match(ONE_WRITE)?.[0] ?? "";
      const size = this.#size === this.#sentSize ? undefined : this.#size;
      [this.#unsent, this.#sentSize] = [this.#unsent.slice(text.length), this.#size];
      try {
        await call(
          "Console/WriteTerminal",
          { terminal: this.frame.terminal, text, size },
          { signal: this.#closing.signal },
        );
        this.problem = "";
      } catch (error) {
        [this.#unsent, this.problem] = ["", `Some input may not have arrived: ${messageOf(error)}`];
        redraw();
      }
    }
    this.#isWriting = false;
  }
}
