import { WeftClient } from "../../../src/api/client/index.ts";
import type { ContainerCreateInput } from "../../../src/api/index.ts";
import type { TestDaemon } from "./test-daemon.ts";

export interface LoadOptions {
  readonly clients: number;
  readonly sandboxes: number;
  /** A Linux bridge supports at most 1,023 ports, so large runs need several networks. */
  readonly networks: number;
  /** If set, each container publishes one host port, counting up from this one. */
  readonly firstPort?: number;
  /** The command that each container runs. Omit for bare sandboxes. */
  readonly command?: readonly string[];
  /** Set to false to create the container records without starting the containers. */
  readonly started?: boolean;
}

/** A lightweight command that runs until it is killed. */
export const idleCommand: readonly string[] = ["busybox", "sleep", "1000000"];

export const containerName = (i: number): string => `box${i}`;

/** Creates the networks, then the containers using concurrent clients. Throws the first error. */
export async function createLoad({ client, socketPath }: TestDaemon, options: LoadOptions): Promise<void> {
  for (let i = 0; i < options.networks; i++)
    await client.createNetwork({
      Name: `crowd${i}`,
      IPAM: { Config: [{ Subnet: `10.${i}.0.0/16` }] },
    });
  await withClients(socketPath, options, (one, i) =>
    one.createContainer(requestOf(options, i), {
      start: options.command !== undefined && options.started !== false,
    }),
  );
}

/** Removes the containers using concurrent clients, then the networks. */
export async function removeLoad({ client, socketPath }: TestDaemon, options: LoadOptions): Promise<void> {
  await withClients(socketPath, options, (one, i) => one.removeContainer(containerName(i), { force: true }));
  for (let i = 0; i < options.networks; i++) await client.removeNetwork(`crowd${i}`);
}

function requestOf({ networks, firstPort, command }: LoadOptions, i: number): ContainerCreateInput {
  return {
    Name: containerName(i),
    Networks: [{ Network: `crowd${i % networks}` }],
    ...(firstPort === undefined ? {} : { Ports: [`${firstPort + i}:80`] }),
    ...(command === undefined ? {} : { Command: { Args: [...command], WorkingDir: "/" } }),
  };
}

/** Calls `work` for each container index. Each client has one request in flight at a time. */
async function withClients(
  socketPath: string,
  { clients, sandboxes }: LoadOptions,
  work: (client: WeftClient, i: number) => Promise<unknown>,
): Promise<void> {
  let next = 0;
  const one = async () => {
    const client = new WeftClient({ socketPath });
    while (next < sandboxes) await work(client, next++);
  };
  await Promise.all(Array.from({ length: clients }, one));
}
