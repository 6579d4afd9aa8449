// Only managers can open streams to other nodes. A node that needs an image therefore asks any manager, which
// has a manager with that image start a transfer. The request returns as soon as the stream is open, so RPC
// timeouts don't limit the transfer.

import { z } from "zod";
import { Sha256Digest } from "../../api/index.ts";
import { type ClusterFeature, type NodeRpc, nodeMethod, nodeRoute, nodeTable } from "../../cluster/index.ts";
import { shippedIdOf } from "../../containers/images/index.ts";
import { type Id, WeftError } from "../../core/index.ts";
import { IdText, type StoreReader } from "../../core/store/index.ts";
import { hasEnded, taskTable, templateTable } from "../model/records.ts";
import { activeMove } from "../model/volume-move.ts";
import { movingTasks } from "../scheduler/move-fence.ts";

const startTimeoutMs = 8000;

/** Asks a manager to start sending an image to a node. Responds with whether the manager has the image. */
export const startTransferRpc = nodeMethod({
  name: "start-image-transfer",
  body: z.object({ image: Sha256Digest, node: IdText }),
  item: z.boolean(),
});

/** Defines the route that starts an image transfer to the calling node. It throws IMAGE_UNAVAILABLE. */
export function requestImageRoute(nodeRpc: () => NodeRpc) {
  return nodeRoute({
    name: "shipped-image",
    body: z.object({ Image: Sha256Digest }),
    async run({ manager: { store }, node }, { Image: image }) {
      if (!(await store.transact((transaction) => mayFetch(transaction, node, image))))
        throw new WeftError("IMAGE_UNAVAILABLE", `no task on this node uses image ${image}`);
      const rpc = nodeRpc();
      const sources = new Set([rpc.own, ...managersIn(store)].filter((id) => id !== node));
      const failures: string[] = [];
      for (const source of sources) {
        const options = { nodes: [source], idleMs: startTimeoutMs };
        const [response] = await rpc.collect(startTransferRpc, { image, node }, options);
        if (response?.items[0] === true) return;
        if (response?.failure !== undefined) failures.push(` (${response.hostname}: ${response.failure})`);
      }
      throw new WeftError(
        "IMAGE_UNAVAILABLE",
        `no reachable manager has image ${image}${failures.join("")}. Deploy again from the machine that built it`,
      );
    },
  });
}

/** The cluster feature for shipped images. `nodeRpc` is lazy because features are created before the node. */
export function shippingFeature(nodeRpc: () => NodeRpc): ClusterFeature {
  return { tables: [], routes: [requestImageRoute(nodeRpc)] };
}

/** Returns the node IDs of all managers. */
export function managersIn(reader: StoreReader): readonly Id[] {
  return nodeTable.list(reader).flatMap(({ id, role }) => (role === "manager" ? id : []));
}

/** Images can contain private code, so a worker only gets those of its own tasks and of tasks moving to it. */
function mayFetch(reader: StoreReader, node: Id, image: string): boolean {
  if (nodeTable.get(reader, node)?.role === "manager") return true;
  const move = activeMove(reader);
  return [...taskTable.list(reader, `${node}/`), ...(move?.to === node ? movingTasks(reader, move) : [])]
    .filter((task) => !hasEnded(task))
    .some(
      ({ spec }) => shippedIdOf(templateTable.get(reader, spec.template)?.container.Command.Image) === image,
    );
}
