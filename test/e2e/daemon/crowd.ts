import { WeftClient } from "../../../src/api/client/index.ts";
import type { ContainerCreateInput } from "../../../src/api/index.ts";
import type { TestDaemon } from "./test-daemon.ts";

/** The number of clients and of their sandboxes. */
export interface CrowdOptions {
  readonly clients: number;
  readonly sandboxes: number;
  /** A bridge has 1,023 ports, so many sandboxes need several networks. */
  readonly networks: number;
  /** The first host port. Each sandbox publishes one port. Undefined to publish none. */
  readonly firstPort?: number;
  /** The command of each sandbox. Undefined for none. */
  readonly command?: readonly string[];
  /** False to create the sandboxes without starting them. Then only their records exist. */
  readonly started?: boolean;
}

/** A command that needs few resources and does not end. */
export const idleCommand: readonly string[] = ["busybox", "sleep", "1000000"];

/** Returns the name of a sandbox by its number. */
export const crowdName = (i: number): string => `box${i}`;

/** Creates networks, and then sandboxes on them with clients that work at the same time. Throws the first error. */
export async function makeCrowd({ client, socketPath }: TestDaemon, options: CrowdOptions): Promise<void> {
  for (let i = 0; i < options.networks; i++)
    await client.createNetwork({
      Name: `crowd${i}`,
      IPAM: { Config: [{ Subnet: `10.${i}.0.0/16` }] },
    });
  await byClients(socketPath, options, (one, i) =>
    one.createContainer(requestOf(options, i), {
      start: options.command !== undefined && options.started !== false,
    }),
  );
}

/** Removes the sandboxes with as many clients, and then the networks. */
export async function removeCrowd({ client, socketPath }: TestDaemon, options: CrowdOptions): Promise<void> {
  await byClients(socketPath, options, (one, i) => one.removeContainer(crowdName(i), { force: true }));
  for (let i = 0; i < options.networks; i++) await client.removeNetwork(`crowd${i}`);
}

function requestOf({ networks, firstPort, command }: CrowdOptions, i: number): ContainerCreateInput {
  return {
    Name: crowdName(i),
    Networks: [{ Network: `crowd${i % networks}` }],
    ...(firstPort === undefined ? {} : { Ports: [`${firstPort + i}:80`] }),
    ...(command === undefined ? {} : { Command: { Args: [...command], WorkingDir: "/" } }),
  };
}

/** Calls `work` for the number of every sandbox. Each client makes one call at a time. */
async function byClients(
  socketPath: string,
  { clients, sandboxes }: CrowdOptions,
  work: (client: WeftClient, i: number) => Promise<unknown>,
): Promise<void> {
  let next = 0;
  const one = async () => {
    const client = new WeftClient({ socketPath, keepAlive: true });
    try {
      while (next < sandboxes) await work(client, next++);
    } finally {
      client.close();
    }
  };
  await Promise.all(Array.from({ length: clients }, one));
}
