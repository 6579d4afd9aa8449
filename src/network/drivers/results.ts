// Results of driver calls. They are persisted so that weft computes the same plans after a restart.
import { z } from "zod";
import type { Id } from "../../core/index.ts";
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
} from "../../core/store/index.ts";

/** Driver-specific JSON returned by createNetwork, typically a snapshot of host settings. @experimental */
export const DriverState = mapOf(z.unknown());
export type DriverState = z.infer<typeof DriverState>;

/**
 * Creates a parser for a network's driver state that throws STORE if it doesn't match `schema`. Results are
 * memoized because every plan reads the state.
 */
export function stateReader<State extends DriverState>(
  schema: z.ZodType<State>,
): (network: { readonly id: Id; readonly driverState: DriverState }) => State {
  const checked = new WeakMap<DriverState, State>();
  return ({ id, driverState }) => {
    const read =
      checked.get(driverState) ?? readRecord(schema, `networks/${id} (driver response)`, driverState);
    checked.set(driverState, read);
    return read;
  };
}

/** A non-default route in the sandbox. */
const StaticRoute = recordOf({
  destination: PrefixText,
  /** Unset for an on-link destination. */
  gateway: AddressText.optional(),
});

/** What a driver returns when an endpoint joins a sandbox. @experimental */
export const JoinResult = recordOf({
  /** Host link for weft to move into the sandbox. Unset if the plan creates the link in the sandbox. */
  link: z.string().optional(),
  /** Interface name prefix in the sandbox, such as `eth`. */
  interfacePrefix: z.string().optional(),
  gateways: arrayOf(AddressText),
  /** Address families whose default route is on-link, with no gateway. */
  defaultOnLink: arrayOf(FamilyNumber).optional(),
  /** Address families in which the sandbox may get its default route from router advertisements. */
  advertised: arrayOf(FamilyNumber).optional(),
  staticRoutes: arrayOf(StaticRoute),
  /** This host's addresses, on networks that assign separate addresses to each host. */
  hostAddresses: arrayOf(InterfaceAddressText).optional(),
  /** Data that drivers on other hosts need to reach the endpoint, such as a public key. */
  announced: mapOf(z.string()).optional(),
  /** True if the endpoint has no gateway and needs none. */
  disableGatewayService: z.boolean(),
});
export type JoinResult = z.infer<typeof JoinResult>;

/** An endpoint on another host, or that host's own address on the network. */
export const RemoteEndpoint = recordOf({
  addresses: arrayOf(AddressText),
  macAddress: MacText,
  /** The remote host's tunnel endpoint (VTEP) address. */
  vtep: AddressText,
  /** Changes when the remote host loses its IPsec state. Unset if it doesn't support encryption. */
  epoch: z.string().optional(),
  /** The `announced` data from the remote driver's join result. */
  announced: mapOf(z.string()).optional(),
});
export type RemoteEndpoint = z.infer<typeof RemoteEndpoint>;

/** A key-value entry that a driver shares over gossip. Keys are scoped per host. @experimental */
export const TableEntry = recordOf({
  table: z.string().max(255),
  key: z.string().max(255),
  value: z.string().max(2048),
});
export type TableEntry = z.infer<typeof TableEntry>;
