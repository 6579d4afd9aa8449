import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { managerPort } from "../../src/cluster/index.ts";
import type { TestNode } from "../../test/cluster/test-cluster.ts";

/** What the nodes of crowd-program.ts have to do. After each order but `hear`, they wait until all of them follow a manager. */
export type CrowdOrder =
  | { readonly to: "use"; readonly managers: number }
  | { readonly to: "join"; readonly count: number; readonly token: string }
  | { readonly to: "hear"; readonly service: string }
  | { readonly to: "follow" };

/** In ms. All processes share this machine's processors, and with the usual 8 s, the heartbeats alone would take all of two. */
export const heartbeatTimeout = 60_000;

/** Returns the address of a pretended node. */
export function addressOf(number: number): string {
  return `100.64.${number >> 8}.${number & 255}`;
}

/** Returns where a pretended node reaches a manager. Each has another address of it, and the route to that sets the node's own address. */
export function managerAddressFor(manager: number, number: number) {
  return { host: `100.${65 + manager}.${number >> 8}.${number & 255}`, port: managerPort };
}

/** The pretended nodes on one host of a lab. */
export class Crowd {
  readonly #program: ChildProcess;

  private constructor(program: ChildProcess) {
    this.#program = program;
  }

  /** Adds the routes between `host` and the hosts that may become managers, and starts the program. It ends with the host's programs. */
  static async start(host: TestNode, managers: readonly TestNode[], count: number): Promise<Crowd> {
    const routes = ["route add local 100.64.0.0/16 dev lo"];
    for (const [at, manager] of managers.entries()) {
      await manager.exec("ip", "route", "add", "local", `100.${65 + at}.0.0/16`, "dev", "lo");
      await manager.exec("ip", "route", "add", "100.64.0.0/16", "via", host.ipv4);
      for (let number = 1; number <= count; number++)
        routes.push(
          `route add ${managerAddressFor(at, number).host} via ${manager.ipv4} src ${addressOf(number)}`,
        );
    }
    const ip = host.start("ip", ["-batch", "-"], { stdio: ["pipe", "inherit", "inherit"] });
    ip.stdin?.end(`${routes.join("\n")}\n`);
    await once(ip, "exit");
    const program = fileURLToPath(new URL("crowd-program.js", import.meta.url));
    return new Crowd(
      host.start(process.execPath, [program], { stdio: ["ignore", "inherit", "inherit", "ipc"] }),
    );
  }

  /** Resolves when the order is fulfilled, with the number of records that all nodes have got so far. Throws after half an hour. */
  async order(order: CrowdOrder): Promise<number> {
    this.#program.send(order);
    const [records] = await once(this.#program, "message", { signal: AbortSignal.timeout(1_800_000) });
    return Number(records);
  }
}
