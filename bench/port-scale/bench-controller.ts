import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Controller } from "../../src/index.ts";
import { unmountPrivateDir } from "../../src/linux/kernel/index.ts";

/** A controller for `netns` with an on-disk store, so it can be closed and reopened. */
export class BenchController {
  readonly #dir = realpathSync(mkdtempSync(join(tmpdir(), "weft-bench-")));
  readonly #netns: string;
  #controller: Controller | undefined;

  constructor(netns: string) {
    this.#netns = netns;
  }

  /** Opens the controller, or reopens it after {@link close}. */
  async open(): Promise<Controller> {
    this.#controller = await Controller.open({
      root: join(this.#dir, "root"),
      hostNetns: this.#netns,
      defaultAddressPools: [{ base: "10.0.0.0/8", size: 16 }],
    });
    return this.#controller;
  }

  async close(): Promise<void> {
    await this.#controller?.close();
  }

  /** Purges the controller and deletes its state directory. */
  async destroy(): Promise<void> {
    try {
      await this.#controller?.purge();
    } finally {
      unmountPrivateDir(join(this.#dir, "root", "run"));
      rmSync(this.#dir, { recursive: true, force: true });
    }
  }
}
