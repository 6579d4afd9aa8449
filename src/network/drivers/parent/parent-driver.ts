import { z } from "zod";
import {
  addressPart,
  contains,
  familyOf,
  type IpAddress,
  isWeftError,
  WeftError,
} from "../../../core/index.ts";
import { recordOf } from "../../../core/store/index.ts";
import { requireFeatures } from "../../../linux/facts/index.ts";
import { isKernelError, type KernelError } from "../../../linux/kernel/index.ts";
import type { Wanted } from "../../../linux/reconciler/index.ts";
import type {
  AddressingNeeds,
  DriverCapabilities,
  DriverEndpoint,
  DriverJoin,
  DriverNetwork,
  DriverUnderlay,
  EndpointResult,
  Underlay,
} from "../contract.ts";
import { checkIpv6Support } from "../ipv6-sysctls.ts";
import { NativeDriver } from "../native-driver.ts";
import type { JoinResult } from "../results.ts";
import { stateReader } from "../results.ts";
import { dummyParent, findParent } from "./find-parent.ts";
import { type ParentFacts, type ParentRequest, ParentState, type ParentUse } from "./parent.ts";
import { checkForeignUse, checkIpv6Mtu, checkNoAddresses, checkParentMtu } from "./parent-checks.ts";
import { type EndpointKind, type ParentOptions, parseParentOptions } from "./parent-options.ts";
import { acceptsRouterAdvertisements, planEndpointOnParent, planParent } from "./plan.ts";
import { checkIfReplaced, refreshParent } from "./refresh-parent.ts";

/** A macvlan or ipvlan network's driver state: host settings stored in the network record. */
export const ParentNetworkState = recordOf({
  parent: ParentState,
  ipv6Available: z.boolean(),
  /** Whether the kernel has the ra_defrtr_metric sysctl. */
  hasRaMetric: z.boolean(),
});
export type ParentNetworkState = z.infer<typeof ParentNetworkState>;

const stateOf = stateReader(ParentNetworkState);

/**
 * Base class for drivers whose endpoints are children of a host interface, the parent. Endpoints sit directly
 * on the parent's physical segment, so the host doesn't forward for them. A network with no parent gets a
 * dummy link and has no external connectivity. The network's MTU follows the parent's.
 */
export abstract class ParentDriver extends NativeDriver {
  readonly capabilities: DriverCapabilities = {
    scope: "local",
    needsAddresses: true,
    single: false,
    names: true,
    hostNetns: false,
    imperative: false,
  };
  readonly underlay: DriverUnderlay = {
    of: (network) => this.#underlayOf(network),
    parentUse: (network) => ({ use: this.endpointKind(network).use, parent: stateOf(network).parent }),
  };
  /** The kernel feature that this driver requires. */
  protected abstract readonly feature: "macvlan" | "ipvlan";
  protected abstract readonly dummyPrefix: "dm" | "di";
  /** Names of the driver-specific options. */
  protected abstract readonly ownOptions: readonly string[];
  readonly #facts: ParentFacts;

  constructor(facts: ParentFacts) {
    super();
    this.#facts = facts;
  }

  /** Parses the driver-specific options. Throws INVALID_OPTION. */
  protected abstract endpointKind(network: Pick<DriverNetwork, "options">): EndpointKind;

  checkNetwork(network: Pick<DriverNetwork, "options" | "ipv4" | "ipv6">): AddressingNeeds {
    this.endpointKind(network);
    const { parent } = this.#options(network);
    // Don't allocate a gateway: it is an external router whose address weft doesn't know.
    const needs: AddressingNeeds = { skipGateway: [4, 6] };
    return parent === undefined ? { ...needs, internal: true } : needs;
  }

  /**
   * Throws PARENT_MISSING, PARENT_DOWN, PARENT_IN_USE, PARENT_HAS_ADDRESSES, INVALID_OPTION and
   * FEATURE_MISSING.
   */
  override async createNetwork(network: Omit<DriverNetwork, "driverState">): Promise<ParentNetworkState> {
    const facts = this.#facts;
    const options = this.#options(network);
    const { use, spec } = this.endpointKind(network);
    checkIpv6Support(network, facts.ipv6Available());
    requireFeatures(facts, `the ${this.name} driver`, this.feature);
    const { parent: requested, mtu } = options;
    const parent =
      requested === undefined
        ? dummyParent(this.dummyPrefix, network.id, mtu, facts)
        : findParent({ driver: this.name, parent: requested, use, spec: spec(requested) }, facts);
    this.#checkPassthruParent(use, parent);
    checkParentMtu(network, options, parent);
    return {
      parent,
      ipv6Available: facts.ipv6Available(),
      hasRaMetric: facts.hasRaMetric(),
    };
  }

  refreshState(network: DriverNetwork): ParentNetworkState | undefined {
    const state = stateOf(network);
    const parent = refreshParent(state.parent, this.#parentRequest(network), this.#facts);
    return parent === state.parent ? undefined : { ...state, parent };
  }

  /** Describes the physical network attachment. Returns undefined if the parent is a dummy link. */
  #underlayOf(network: DriverNetwork): Underlay | undefined {
    const { use, ownMac, layer2 } = this.endpointKind(network);
    const { origin, link } = stateOf(network).parent;
    if (origin === "dummy") return undefined;
    return {
      link,
      mtu: this.#mtu(network),
      ...(layer2 ? {} : { routed: true }),
      ...(ownMac ? {} : { sharesMac: true }),
      ...(use === "macvlan passthru" ? { promiscuous: "while joined" } : {}),
    };
  }

  endpointLimit(network: DriverNetwork): number | undefined {
    return this.endpointKind(network).limit;
  }

  assignsMac(network: DriverNetwork): boolean {
    return !this.endpointKind(network).ownMac;
  }

  /** Throws INVALID_OPTION if a MAC address was requested but endpoints share the parent's. */
  override async createEndpoint(network: DriverNetwork, endpoint: DriverEndpoint): Promise<EndpointResult> {
    const { use, ownMac } = this.endpointKind(network);
    if (ownMac || endpoint.macAddress === undefined) return {};
    const who = use === "ipvlan" ? "ipvlan interfaces do" : "macvlan interfaces in passthru mode do";
    throw new WeftError("INVALID_OPTION", `${who} not support custom mac address assignment`);
  }

  /**
   * Throws PARENT_MISSING if the parent is gone, PARENT_IN_USE if other software has claimed it,
   * PARENT_HAS_ADDRESSES if the host depends on it, or INVALID_OPTION if its MTU is now too small.
   */
  override async join(network: DriverNetwork, endpoint: DriverEndpoint): Promise<JoinResult> {
    const { parent } = stateOf(network);
    const { link } = parent;
    if (this.#facts.link(link) === undefined) {
      throw new WeftError(
        "PARENT_MISSING",
        `parent interface ${link} of network ${network.name} no longer exists`,
      );
    }
    if (parent.origin === "created") checkIfReplaced(parent, this.#parentRequest(network), this.#facts);
    const { interfacePrefix } = this.#options(network);
    const { use, layer2 } = this.endpointKind(network);
    this.#checkPassthruParent(use, parent);
    checkIpv6Mtu(network, parent);
    const result = {
      interfacePrefix,
      gateways: [],
      staticRoutes: [],
      disableGatewayService: network.internal,
    };
    if (network.internal) return result;
    if (layer2)
      return {
        ...result,
        gateways: gatewaysFor(network, endpoint),
        ...(acceptsRouterAdvertisements(network, { layer2 }) ? { advertised: [6] } : {}),
      };
    return { ...result, defaultOnLink: endpoint.addresses.map((address) => familyOf(addressPart(address))) };
  }

  /** Explains a kernel error caused by a duplicate MAC or by other software using the parent link. */
  explainError(
    network: DriverNetwork,
    { macAddress }: DriverEndpoint,
    error: KernelError,
  ): WeftError | undefined {
    const { parent } = stateOf(network);
    if (isKernelError(error, "EADDRINUSE") && macAddress !== undefined)
      return new WeftError(
        "ADDRESS_IN_USE",
        `MAC address ${macAddress} is already in use by another interface on ${parent.link}`,
        { cause: error },
      );
    const link = this.#facts.link(parent.link);
    if (!isKernelError(error, "EBUSY", "EINVAL") || link === undefined) return undefined;
    return errorOf(() => checkForeignUse(link, this.#parentRequest(network), this.#facts));
  }

  override async endpointInfo(network: DriverNetwork, endpoint: DriverEndpoint) {
    const { parent } = stateOf(network);
    const families = endpoint.addresses.map((address) => familyOf(addressPart(address)));
    return { parent: parent.link, mtu: this.#mtu(network), families };
  }

  planNetwork(network: DriverNetwork): readonly Wanted[] {
    return planParent(stateOf(network).parent);
  }

  planEndpoint(network: DriverNetwork, endpoint: DriverEndpoint, join: DriverJoin): readonly Wanted[] {
    const state = stateOf(network);
    const kind = this.endpointKind(network);
    return planEndpointOnParent(network, endpoint, join, { ...state, kind, mtu: this.#mtu(network) });
  }

  #parentRequest(network: DriverNetwork): Pick<ParentRequest, "use" | "spec"> {
    const { use, spec } = this.endpointKind(network);
    return { use, spec: spec(stateOf(network).parent.link) };
  }

  /**
   * Throws PARENT_HAS_ADDRESSES if a passthru parent has host addresses, because the sandbox would receive
   * all of their traffic. Parents created by weft never have addresses.
   */
  #checkPassthruParent(use: ParentUse, { origin, link }: ParentState): void {
    if (use !== "macvlan passthru" || origin !== "adopted") return;
    checkNoAddresses(
      link,
      "access the host through another interface, or use a different macvlan_mode",
      this.#facts,
    );
  }

  /** Returns the network's MTU, capped at the parent's as Linux does for child links. */
  #mtu(network: DriverNetwork): number {
    const max = stateOf(network).parent.mtu;
    return Math.min(this.#options(network).mtu ?? max, max);
  }

  #options(network: Pick<DriverNetwork, "options" | "ipv4" | "ipv6">): ParentOptions {
    return parseParentOptions(this.name, network, this.ownOptions);
  }
}

/** Returns the configured gateways for the endpoint's subnets, excluding its own addresses. */
function gatewaysFor({ pools }: DriverNetwork, { addresses }: DriverEndpoint): readonly IpAddress[] {
  const own = addresses.map((address) => addressPart(address));
  return pools
    .filter(({ pool }) => own.some((address) => contains(pool, address)))
    .flatMap(({ gateway }) => (gateway === undefined ? [] : [addressPart(gateway)]))
    .filter((gateway) => !own.includes(gateway));
}

/** Runs `check` and returns the WeftError it throws, if any. */
function errorOf(check: () => void): WeftError | undefined {
  try {
    check();
    return undefined;
  } catch (error) {
    if (isWeftError(error)) return error;
    throw error;
  }
}
