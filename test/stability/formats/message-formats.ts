// Everything that nodes send to each other.

import { z } from "zod";
import { ErrorBody } from "../../../src/api/index.ts";
import { ChannelAttach, ChannelControl, ChannelExec } from "../../../src/api/schema/channel.ts";
import { JoinRequest, JoinResponse, RecordChanges, RecordsRequest } from "../../../src/cluster/protocol.ts";
import { managerRoutes } from "../../../src/cluster/rpc/routes.ts";
import { Transfer } from "../../../src/services/shipping/shipped-images.ts";
import { requestImageRoute } from "../../../src/services/shipping/shipping-feature.ts";
import { TransferRequest } from "../../../src/services/volumes/protocol.ts";
import { clusterFormats } from "./cluster-tables.ts";
import { shapeOf } from "./shape.ts";
import type { Format, Snapshot } from "./snapshot.ts";
import { constantsOf, resultsOf, valuesOf } from "./sources.ts";

/** The fields that have no fixed shape, by format. */
const freeForm: Readonly<Record<string, readonly string[]>> = {
  // These carry other formats.
  "RPC envelope": ["request.body", "error.details{string}"],
  "node method response line": ["line.item"],
  "route records": ["line.Records{string}"],
  // Only copied into the archive.
  "node method bundle": ["item.Records[]"],
};

type Schemas = Readonly<Record<string, z.ZodType | undefined>>;

/** Returns a snapshot's entry for a message. */
function message(name: string, schemas: Schemas, { isFrozen = false, values = {} } = {}): [string, Format] {
  const isFreeForm = (path: string) => freeForm[name]?.includes(path) === true;
  try {
    return [name, { isFrozen, shape: { ...shapeOf(schemas, { isFreeForm, showsStrict: true }), ...values } }];
  } catch (cause) {
    throw new Error(`${name}: ${cause.message}`, { cause });
  }
}

export async function messageFormats(): Promise<Snapshot> {
  const messages = [...(await transport()), ...(await routes()), ...(await methods()), ...(await streams())];
  return { ...Object.fromEntries(messages), ...(await clusterFormats()) };
}

async function transport() {
  const { RpcRequest } = await constantsOf("src/cluster/rpc/connection.ts", "RpcRequest");
  const { ResponseLine } = await constantsOf("src/cluster/rpc/node-method.ts", "ResponseLine");
  const { Message } = await constantsOf("src/cluster/gossip/messages.ts", "Message");
  const { Entry } = await constantsOf("src/cluster/endpoints/endpoint-entry.ts", "Entry");
  return [
    message(
      "RPC envelope",
      { request: RpcRequest, error: ErrorBody.strip() }, // errorOfResponse() ignores unknown fields
      { isFrozen: true, values: await valuesOf("src/cluster/rpc/connection.ts", "frameTypes") },
    ),
    message("node method response line", { line: ResponseLine }),
    message("gossip message", { message: Message }, { isFrozen: true }),
    message("gossip entry", { entry: Entry }, { isFrozen: true }),
  ];
}

async function routes() {
  const isRoute = ({ name, run }) => typeof name === "string" && run !== undefined;
  const shipping = "src/services/shipping/shipping-feature.ts";
  const all = [
    ...Object.values(managerRoutes),
    ...(await resultsOf(/(?<!function )\bnodeRoute[(<]/, isRoute, [shipping])),
    requestImageRoute(undefined),
  ];
  return [
    ...all.map(({ name, body, response, isFrozen }) =>
      message(`route ${name}`, { body, response }, { isFrozen }),
    ),
    // NodeSession serves these itself.
    message("route join", { body: JoinRequest, response: JoinResponse }),
    message("route records", { body: RecordsRequest, line: RecordChanges }),
    message("route reverse", {}),
  ];
}

async function methods() {
  const isMethod = ({ name, item }) => typeof name === "string" && item !== undefined;
  const all = await resultsOf(/(?<!function )\bnodeMethod[(<]/, isMethod, []);
  return all.map(({ name, body, item }) => message(`node method ${name}`, { body, item }));
}

/** The two-way streams of `NodeRpc.handleStream`. */
async function streams() {
  const { LayerDigests } = await constantsOf("src/api/schema/image.ts", "LayerDigests");
  const channel = { body: z.string(), exec: ChannelExec, attach: ChannelAttach, control: ChannelControl };
  const paths = await valuesOf("src/api/channel-protocol.ts", "channelPaths");
  const frames = await valuesOf("src/api/client/transfer.ts", "frameTypes");
  return [
    message("stream channel", channel, { values: paths }),
    message("stream image-transfer", { body: Transfer, missing: LayerDigests }, { values: frames }),
    message("stream transfer-volume", { body: TransferRequest }, { values: frames }),
  ];
}
