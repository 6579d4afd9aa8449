// What drivers answer. weft keeps the answers in its records, so that it makes the same plans after a restart.
import { z } from "zod";
import type { Id } from "../core/index.ts";
import {
  AddressText,
  arrayOf,
  FamilyNumber,
  InterfaceAddressText,
  MacText,
  mapOf,
  PrefixText,
  readRecord,
  recordOf,
} from "../store/index.ts";

/** A driver's answer to createNetwork: a JSON object of the driver's own format. It holds the facts that plans rely on. */
export const NetworkAnswer = mapOf(z.unknown());
export type NetworkAnswer = z.infer<typeof NetworkAnswer>;

/**
 * Returns a function that reads a network's answer in the format of one driver, and throws STORE if it does not fit. Every plan
 * reads the answer, so the function checks each answer only once.
 */
export function answerReader<Answer extends NetworkAnswer>(
  schema: z.ZodType<Answer>,
): (network: { readonly id: Id; readonly answer: NetworkAnswer }) => Answer {
  const checked = new WeakMap<NetworkAnswer, Answer>();
  return ({ id, answer }) => {
    const read = checked.get(answer) ?? readRecord(schema, `networks/${id} (its driver's answer)`, answer);
    checked.set(answer, read);
    return read;
  };
}

/** A route in the sandbox besides the default route. */
const StaticRoute = recordOf({
  destination: PrefixText,
  /** Absent if the destination is directly on the link. */
  gateway: AddressText.optional(),
});
export type StaticRoute = z.infer<typeof StaticRoute>;

/** A driver's answer to join. */
export const JoinAnswer = recordOf({
  /**
   * The link in the host's namespace that weft moves into the sandbox. Absent if the plan creates the link in the
   * sandbox.
   */
  link: z.string().optional(),
  /** The prefix of the interface's name in the sandbox, such as `eth`. */
  interfacePrefix: z.string().optional(),
  gateways: arrayOf(AddressText),
  /** The families whose default route leads to the link itself, without a gateway. */
  defaultOnLink: arrayOf(FamilyNumber).optional(),
  /** The families in which routers on the wire may give the sandbox its default route, by advertisements. */
  advertised: arrayOf(FamilyNumber).optional(),
  staticRoutes: arrayOf(StaticRoute),
  /** This host's own addresses in a network in which each host has others. */
  hostAddresses: arrayOf(InterfaceAddressText).optional(),
  /** What the drivers on the other hosts have to know to reach the endpoint, such as a public key. */
  announced: mapOf(z.string()).optional(),
  /** True if the endpoint has no gateway and needs none. */
  disableGatewayService: z.boolean(),
});
export type JoinAnswer = z.infer<typeof JoinAnswer>;

/** An endpoint on another host of the cluster, or the address of that host itself in the network. */
export const RemoteEndpoint = recordOf({
  addresses: arrayOf(AddressText),
  macAddress: MacText,
  /** The address at which the other host receives the network's packets (VTEP). */
  vtep: AddressText,
  /** See EncryptingHost. Absent if the other host cannot encrypt. */
  epoch: z.string().optional(),
  /** What the driver on the other host answered to join as `announced`. */
  announced: mapOf(z.string()).optional(),
});
export type RemoteEndpoint = z.infer<typeof RemoteEndpoint>;

/** An entry of a driver's table. Each host has its own entries, so two hosts can use the same key. */
export const TableEntry = recordOf({
  table: z.string().max(255),
  key: z.string().max(255),
  value: z.string().max(2048),
});
export type TableEntry = z.infer<typeof TableEntry>;
