import { z } from "zod";
import { addressPart, contains, familyOf, type IpAddress, isWeftError, WeftError } from "../../core/index.ts";
import { isKernelError, type KernelError } from "../../kernel/index.ts";
import type { Wanted } from "../../reconciler/index.ts";
import { recordOf } from "../../store/index.ts";
import type { JoinAnswer } from "../answers.ts";
import { answerReader } from "../answers.ts";
import type {
  AddressingNeeds,
  DriverCapabilities,
  DriverEndpoint,
  DriverJoin,
  DriverNetwork,
  DriverUnderlay,
  EndpointAnswer,
  Underlay,
} from "../contract.ts";
import { refuseWithoutIpv6 } from "../ipv6-sysctls.ts";
import { NativeDriver } from "../native-driver.ts";
import { dummyParent, findParent, refuseMissing } from "./find-parent.ts";
import { ParentAnswer, type ParentFacts, type ParentRequest, type ParentUse } from "./parent.ts";
import { refuseForeignUse, refuseHostAddresses, refuseMtu, refuseSmallMtu } from "./parent-checks.ts";
import { type EndpointKind, type ParentOptions, parseParentOptions } from "./parent-options.ts";
import { acceptsRouterAdvertisements, planEndpointOnParent, planParent } from "./plan.ts";
import { refreshParent, refuseUnusableReplacement } from "./refresh-parent.ts";

/** The facts that the plans of a macvlan or ipvlan network rely on. They are kept in the network's record. */
const ParentNetworkAnswer = recordOf({
  parent: ParentAnswer,
  /** False if the kernel runs without IPv6. */
  ipv6Available: z.boolean(),
  /** See {@link ParentFacts.ranksAdvertisedRoutes}. */
  ranksAdvertisedRoutes: z.boolean(),
});
export type ParentNetworkAnswer = z.infer<typeof ParentNetworkAnswer>;

const answerOf = answerReader(ParentNetworkAnswer);

/**
 * The base class of drivers whose endpoints are links on a link of the host, the parent. Endpoints are on the parent's
 * physical segment with their own addresses, and the host forwards nothing for them. A network without a parent gets a
 * dummy link instead and has no way out. If the parent's MTU changes, so does the network's.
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
    parentUse: (network) => ({ use: this.endpointKind(network).use, parent: answerOf(network).parent }),
  };
  /** The kernel feature that the endpoints' links need. */
  protected abstract readonly feature: "macvlan" | "ipvlan";
  protected abstract readonly dummyPrefix: "dm" | "di";
  /** The names of the options that only this driver has. */
  protected abstract readonly ownOptions: readonly string[];
  readonly #facts: ParentFacts;

  constructor(facts: ParentFacts) {
    super();
    this.#facts = facts;
  }

  /** Reads the options that only this driver has. Throws INVALID_OPTION. */
  protected abstract endpointKind(network: Pick<DriverNetwork, "options">): EndpointKind;

  checkNetwork(network: Pick<DriverNetwork, "options" | "ipv4" | "ipv6">): AddressingNeeds {
    this.endpointKind(network);
    const { parent } = this.#options(network);
    // The gateway is a machine on the physical segment, which weft does not know.
    const needs: AddressingNeeds = { skipGateway: [4, 6] };
    return parent === undefined ? { ...needs, internal: true } : needs;
  }

  /** Throws PARENT_MISSING, PARENT_DOWN, PARENT_IN_USE, PARENT_HAS_ADDRESSES, INVALID_OPTION and FEATURE_MISSING. */
  override async createNetwork(network: Omit<DriverNetwork, "answer">): Promise<ParentNetworkAnswer> {
    const facts = this.#facts;
    const options = this.#options(network);
    const { use, spec } = this.endpointKind(network);
    refuseWithoutIpv6(network, facts.ipv6Available());
    refuseMissing(this.feature, `a network of driver ${this.name}`, facts);
    const { parent: requested, mtu } = options;
    const parent =
      requested === undefined
        ? dummyParent(this.dummyPrefix, network.id, mtu, facts)
        : findParent({ driver: this.name, parent: requested, use, spec: spec(requested) }, facts);
    this.#refuseAddressesInPassthru(use, parent);
    refuseMtu(network, options, parent);
    return {
      parent,
      ipv6Available: facts.ipv6Available(),
      ranksAdvertisedRoutes: facts.ranksAdvertisedRoutes(),
    };
  }

  refreshAnswer(network: DriverNetwork): ParentNetworkAnswer | undefined {
    const answer = answerOf(network);
    const parent = refreshParent(answer.parent, this.#parentRequest(network), this.#facts);
    return parent === answer.parent ? undefined : { ...answer, parent };
  }

  /** A network on a dummy link has no underlay. */
  #underlayOf(network: DriverNetwork): Underlay | undefined {
    const { use, ownMac, onWire } = this.endpointKind(network);
    const { origin, link } = answerOf(network).parent;
    if (origin === "dummy") return undefined;
    return {
      link,
      mtu: this.#mtu(network),
      ...(onWire ? {} : { routed: true }),
      ...(ownMac ? {} : { sharesMac: true }),
      ...(use === "macvlan passthru" ? { promiscuous: "while joined" } : {}),
    };
  }

  endpointLimit(network: DriverNetwork): number | undefined {
    return this.endpointKind(network).limit;
  }

  decidesMac(network: DriverNetwork): boolean {
    return !this.endpointKind(network).ownMac;
  }

  /** Throws INVALID_OPTION if the user chose a MAC address and endpoints cannot have their own. */
  override async createEndpoint(network: DriverNetwork, endpoint: DriverEndpoint): Promise<EndpointAnswer> {
    const { use, ownMac } = this.endpointKind(network);
    if (ownMac || endpoint.macAddress === undefined) return {};
    const who = use === "ipvlan" ? "ipvlan interfaces do" : "macvlan interfaces in mode passthru do";
    throw new WeftError("INVALID_OPTION", `${who} not support custom mac address assignment`);
  }

  /**
   * Throws PARENT_MISSING if the parent is gone, PARENT_IN_USE if another program uses it now, PARENT_HAS_ADDRESSES if
   * the host needs it, and INVALID_OPTION if its MTU has become too small.
   */
  override async join(network: DriverNetwork, endpoint: DriverEndpoint): Promise<JoinAnswer> {
    const { parent } = answerOf(network);
    const { link } = parent;
    if (this.#facts.link(link) === undefined) {
      throw new WeftError("PARENT_MISSING", `parent interface ${link} of network ${network.name} is gone`);
    }
    if (parent.origin === "created")
      refuseUnusableReplacement(parent, this.#parentRequest(network), this.#facts);
    const { interfacePrefix } = this.#options(network);
    const { use, onWire } = this.endpointKind(network);
    this.#refuseAddressesInPassthru(use, parent);
    refuseSmallMtu(network, parent);
    const answer = {
      interfacePrefix,
      gateways: [],
      staticRoutes: [],
      disableGatewayService: network.internal,
    };
    if (network.internal) return answer;
    if (onWire)
      return {
        ...answer,
        gateways: gatewaysFor(network, endpoint),
        ...(acceptsRouterAdvertisements(network, { onWire }) ? { advertised: [6] } : {}),
      };
    return { ...answer, defaultOnLink: endpoint.addresses.map((address) => familyOf(addressPart(address))) };
  }

  /**
   * Another program may have begun to use the parent since the network was created. This is checked only when the
   * kernel refuses.
   */
  explainRefusal(
    network: DriverNetwork,
    { macAddress }: DriverEndpoint,
    refusal: KernelError,
  ): WeftError | undefined {
    const { parent } = answerOf(network);
    if (isKernelError(refusal, "EADDRINUSE") && macAddress !== undefined)
      return new WeftError(
        "ADDRESS_IN_USE",
        `MAC address ${macAddress} is already in use by another interface on ${parent.link}`,
        { cause: refusal },
      );
    const link = this.#facts.link(parent.link);
    if (!isKernelError(refusal, "EBUSY", "EINVAL") || link === undefined) return undefined;
    return errorOf(() => refuseForeignUse(link, this.#parentRequest(network), this.#facts));
  }

  override async endpointInfo(network: DriverNetwork, endpoint: DriverEndpoint) {
    const { parent } = answerOf(network);
    const families = endpoint.addresses.map((address) => familyOf(addressPart(address)));
    return { parent: parent.link, mtu: this.#mtu(network), families };
  }

  planNetwork(network: DriverNetwork): readonly Wanted[] {
    return planParent(answerOf(network).parent);
  }

  planEndpoint(network: DriverNetwork, endpoint: DriverEndpoint, join: DriverJoin): readonly Wanted[] {
    const answer = answerOf(network);
    const kind = this.endpointKind(network);
    return planEndpointOnParent(network, endpoint, join, { ...answer, kind, mtu: this.#mtu(network) });
  }

  /** Returns how the network uses its parent. */
  #parentRequest(network: DriverNetwork): Pick<ParentRequest, "use" | "spec"> {
    const { use, spec } = this.endpointKind(network);
    return { use, spec: spec(answerOf(network).parent.link) };
  }

  /**
   * Throws PARENT_HAS_ADDRESSES for mode passthru if the host has addresses on the parent: the sandbox would get all
   * frames sent to them. A parent that weft creates has no addresses.
   */
  #refuseAddressesInPassthru(use: ParentUse, { origin, link }: ParentAnswer): void {
    if (use !== "macvlan passthru" || origin !== "adopted") return;
    refuseHostAddresses(
      link,
      "reach the host by another interface, or use another macvlan_mode",
      this.#facts,
    );
  }

  /**
   * Returns the network's MTU in bytes. It is never more than the parent's, because Linux lowers the MTU of links with
   * their parent's.
   */
  #mtu(network: DriverNetwork): number {
    const most = answerOf(network).parent.mtu;
    return Math.min(this.#options(network).mtu ?? most, most);
  }

  #options(network: Pick<DriverNetwork, "options" | "ipv4" | "ipv6">): ParentOptions {
    return parseParentOptions(this.name, network, this.ownOptions);
  }
}

/**
 * Returns the gateways that the user named, for the subnets in which the endpoint has addresses. An endpoint that is
 * itself a gateway does not use it.
 */
function gatewaysFor({ pools }: DriverNetwork, { addresses }: DriverEndpoint): readonly IpAddress[] {
  const own = addresses.map((address) => addressPart(address));
  return pools
    .filter(({ pool }) => own.some((address) => contains(pool, address)))
    .flatMap(({ gateway }) => (gateway === undefined ? [] : [addressPart(gateway)]))
    .filter((gateway) => !own.includes(gateway));
}

/** Returns the WeftError that `check` throws, or undefined if it throws none. */
function errorOf(check: () => void): WeftError | undefined {
  try {
    check();
    return undefined;
  } catch (error) {
    if (isWeftError(error)) return error;
    throw error;
  }
}
