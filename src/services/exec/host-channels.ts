import type { Duplex } from "node:stream";
import { z } from "zod";
import type { ChannelOperations, UpgradeHandler } from "../../api/index.ts";
import type { ClusterNode } from "../../cluster/index.ts";
import { splice, withErrorContext } from "../../core/index.ts";
import { runningTask } from "../index.ts";
import { type ContainerTargetDeps, containerTarget } from "./container-target.ts";
import { type ChannelTarget, serveChannel } from "./serve-channel.ts";
import { type TaskTargetDeps, taskTarget } from "./task-target.ts";

export type HostChannelsInit = ContainerTargetDeps & TaskTargetDeps & { readonly node: ClusterNode };

/** RPC that opens an exec or port-forward stream to a task on another node. Its body is the task ID. */
const channelRpc = "channel";

/** Serves exec, attach and port-forward connections from local clients and from managers. */
export class HostChannels implements ChannelOperations {
  readonly #init: HostChannelsInit;
  readonly #served = new Set<Duplex>();
  #isClosed = false;

  constructor(init: HostChannelsInit) {
    this.#init = init;
    init.node.nodeRpc.handleStream(channelRpc, async (task) =>
      this.#serverOf(await taskTarget(init, z.string().parse(task))),
    );
  }

  containerStream(reference: string): UpgradeHandler {
    const record = this.#init.registry.find(reference);
    return { peer: `container ${record.name}`, take: this.#serverOf(containerTarget(this.#init, record)) };
  }

  async taskStream(reference: string, signal: AbortSignal): Promise<UpgradeHandler> {
    const { manager, nodeRpc } = this.#init.node;
    const { id, name, node } = runningTask(manager, reference);
    const peer = `task ${name} on ${nodeRpc.hostnameOf(node)}`;
    if (node === nodeRpc.own) return { peer, take: this.#serverOf(await taskTarget(this.#init, id)) };
    const toNode = await nodeRpc.openStream(node, channelRpc, id, signal).catch((error: unknown) =>
      withErrorContext("task", name, () => {
        throw error;
      }),
    );
    const take = (toClient: Duplex) =>
      splice(toClient, toNode, () => {
        toClient.destroy();
        toNode.destroy();
      });
    return { peer, take };
  }

  /** Closes all connections to local containers, which terminates their exec processes. */
  close(): void {
    this.#isClosed = true;
    for (const connection of this.#served) connection.destroy();
  }

  #serverOf(target: ChannelTarget): (connection: Duplex) => void {
    return (connection) => {
      if (this.#isClosed) connection.destroy(); // requests can still arrive during shutdown
      if (connection.destroyed) return;
      this.#served.add(connection.once("close", () => this.#served.delete(connection)));
      serveChannel(connection, target, this.#init.clock);
    };
  }
}
