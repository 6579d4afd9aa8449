import assert from "node:assert/strict";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { createInterface, type Interface } from "node:readline";
import type { TestNetns } from "../../support/netns-fixture.ts";

/** The command line for a TCP echo server. */
export const echoServer = (port: number): readonly string[] => [
  "busybox",
  "nc",
  "-ll",
  "-p",
  String(port),
  "-e",
  "/bin/cat",
];

/** A long-lived TCP connection to an {@link echoServer}. */
export class EchoClient {
  readonly #child: ChildProcess;
  readonly #lines: Interface;
  readonly #ended: Promise<never>;
  #sent = 0;

  /** Connects from the given namespace. The server must already be listening. */
  constructor(from: Pick<TestNetns, "start">, address: string, port: number) {
    this.#child = from.start("busybox", ["nc", address, String(port)], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    assert.ok(this.#child.stdout);
    this.#lines = createInterface({ input: this.#child.stdout });
    this.#ended = once(this.#child, "exit").then(() => {
      throw new Error(`the connection ended after ${this.#sent - 1} lines`);
    });
    this.#ended.catch(() => {}); // the connection may close after the test ends
  }

  /** Sends a line and waits for the echo. Throws if the connection has closed. */
  async roundTrip(): Promise<void> {
    const sent = `line ${++this.#sent}`;
    const received = once(this.#lines, "line");
    this.#child.stdin?.write(`${sent}\n`);
    const [line] = await Promise.race([received, this.#ended]);
    assert.equal(line, sent);
  }

  end(): void {
    this.#child.kill("SIGKILL");
  }
}
