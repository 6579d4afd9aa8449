import { mkdtempSync, readFileSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Controller, type NewSandbox, type Sandbox } from "../../src/index.ts";
import { unmountPrivateDir } from "../../src/linux/kernel/index.ts";
import { repositoryDir } from "../../test/support/fixture-file.ts";
import type { BenchPeer, PeerNetwork, PeerSandbox } from "./peer.ts";

/** Runs weft as a library in `netns`, with an on-disk store. */
export async function weftPeer(netns: string): Promise<BenchPeer> {
  const dir = realpathSync(mkdtempSync(join(tmpdir(), "weft-bench-")));
  const root = join(dir, "root");
  const cleanup = () => {
    unmountPrivateDir(join(root, "run"));
    rmSync(dir, { recursive: true, force: true });
  };
  try {
    const pools = [{ base: "10.0.0.0/8", size: 24 }];
    const controller = await Controller.open({ root, hostNetns: netns, defaultAddressPools: pools });
    return new WeftPeer(controller, cleanup);
  } catch (error) {
    cleanup();
    throw error;
  }
}

class WeftPeer implements BenchPeer {
  readonly name = "weft";
  readonly version = versionOfPackage();
  readonly #controller: Controller;
  readonly #cleanup: () => void;

  constructor(controller: Controller, cleanup: () => void) {
    this.#controller = controller;
    this.#cleanup = cleanup;
  }

  async createNetwork(name: string): Promise<PeerNetwork> {
    const network = await this.#controller.createNetwork("bridge", name);
    return { name, delete: () => network.delete() };
  }

  async startContainer(
    name: string,
    network: Pick<PeerNetwork, "name">,
    ports: readonly string[] = [],
  ): Promise<PeerSandbox> {
    const spec: NewSandbox = {
      endpoints: [{ network: this.#controller.network(network.name) }],
      ...(ports.length === 0 ? {} : { ports }),
    };
    return sandboxOf(this.#controller, await this.#controller.createSandbox(name, spec));
  }

  settled(): Promise<void> {
    return this.#controller.idle();
  }

  async close(): Promise<void> {
    try {
      await this.#controller.purge();
    } finally {
      this.#cleanup();
    }
  }
}

function sandboxOf(controller: Controller, sandbox: Sandbox): PeerSandbox {
  return {
    netns: async () => sandbox.key,
    connect: async (network) => {
      const endpoint = await sandbox.connect(controller.network(network.name));
      return { disconnect: () => endpoint.delete({ force: true }) };
    },
    delete: () => sandbox.delete(),
  };
}

function versionOfPackage(): string {
  const text = readFileSync(join(repositoryDir(), "package.json"), "utf8");
  return (JSON.parse(text) as { readonly version: string }).version; // npm's format
}
