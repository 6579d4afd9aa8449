// Finds cases where policies cannot be enforced or don't behave as their author would expect.

import { addressPart, contains, memoize, messageOf, sizeOf, WeftError } from "../../../core/index.ts";
import { isLan } from "../../drivers/index.ts";
import {
  allowedAddressesLabel,
  directions,
  enforced,
  extraAddresses,
  isolationOf,
  labelsOf,
  type Policy,
  peersOf,
} from "../../policy-rules/index.ts";
import type { CnmContext } from "../context/context.ts";
import { driverNetwork } from "../plans/driver-views.ts";
import type { LocalMember } from "../plans/policies/member.ts";
import {
  extraAddressesOf,
  localMembers,
  type PoliciesOf,
  recordedPolicies,
} from "../plans/policies/members.ts";
import { nameRulesOf } from "../plans/policies/name-rules.ts";
import { driverOf } from "../plans/view.ts";
import { attachmentsOf } from "../records/lookups.ts";
import type { NetworkRecord } from "../records/records.ts";
import { isLive } from "../records/tables.ts";

const messages = {
  "previous-network": (a: { network: string; policy: string }) => [
    `policy ${a.policy} belongs to a previous network named ${a.network}, which had a different scope`,
    "apply them again",
  ],
  spoofable: (a: { link: string }) => [
    `other machines on ${a.link} can spoof container addresses`,
    "if you do not trust them, use a network without a parent interface",
  ],
  "lan-option": () => [
    "policies are not supported on networks with the lan option, because containers can choose their own addresses",
    "use an overlay network without this option",
  ],
  "unsupported-driver": (a: { driver: string }) => [
    `traffic on ${a.driver} networks bypasses the host firewall`,
    "use a bridge or an overlay network",
  ],
  "no-br-netfilter": () => [
    "the br_netfilter kernel module, which is required to filter bridge traffic, is not loaded",
    "run modprobe br_netfilter and add the module to /etc/modules-load.d/weft.conf",
  ],
  "kernel-unsupported": (a: { advice: string }) => [
    "the kernel cannot load the nftables rules for policies, so this node refuses the network's containers and routing mesh connections",
    `add the missing kernel support. ${a.advice}`,
  ],
  "labels-unknown": (a: { container: string }) => [
    `${a.container} is isolated because its container engine has not reported its labels`,
    "check weft engine ls. For Podman, run systemctl enable --now podman.socket",
  ],
  "unrestricted-network": (a: { container: string; network: string; directions: readonly string[] }) => [
    `${a.container} is also on network ${a.network}, where its ${a.directions.join(" and ")} ${a.directions.length > 1 ? "are" : "is"} unrestricted`,
    "apply a policy to that network too",
  ],
  "engine-network": (a: { container: string; network: string }) => [
    `${a.container} is also on the container engine's network ${a.network}, where policies are not enforced`,
    "disconnect it from that network",
  ],
  "docker-dns": (a: { container: string }) => [
    `${a.container} can resolve any name through Docker's embedded DNS server, which sends queries from the host`,
    "to restrict DNS queries too, run the container with weft or Podman",
  ],
  "image-label": (a: { container: string; key: string; value: string }) => [
    `${a.container} inherits the label ${a.key}=${a.value} from its image, and image labels do not grant access`,
    "use a container label that the image does not set",
  ],
  "invalid-addresses": (a: { container: string; error: string }) => [
    `${a.container} is limited to its assigned addresses (${a.error})`,
    "recreate it with the label set to a comma-separated list of subnets",
  ],
  "uncovered-addresses": (a: { container: string; addresses: readonly string[] }) => [
    `${a.container} can use ${a.addresses.join(", ")} through its ${allowedAddressesLabel} label, but its policy rules do not cover those addresses`,
    "match them with cidr in the rules for its peers",
  ],
} satisfies Record<string, Message>;

/** An enforcement gap to report to the user. Level `problem` means policies aren't enforced at all. */
export interface PolicyGap {
  readonly network: string;
  readonly level: "problem" | "warning";
  readonly reason: keyof typeof messages;
  readonly args: Args;
  readonly text: string;
  readonly advice: string;
}

type Finding = Omit<PolicyGap, "network" | "level">;
type Args = Readonly<Record<string, string | readonly string[]>>;
/** Declared as a method so that each message can narrow `Args` to its own fields. */
type Message = { render(args: Args): readonly [text: string, advice: string] }["render"];

function gap<R extends PolicyGap["reason"]>(reason: R, ...rest: Parameters<(typeof messages)[R]>): Finding {
  const render: Message = messages[reason];
  const args: Args = rest[0] ?? {};
  const [text, advice] = render(args);
  return { reason, args, text, advice };
}

/** Whether br_netfilter is loaded. Without it, bridged traffic silently bypasses the IP firewall. */
export function hasBridgeNetfilter({ facts }: CnmContext): boolean {
  return facts.sysctl("net/bridge/bridge-nf-call-iptables") !== undefined;
}

/** Returns the reason, if any, that a network's options are incompatible with network policies. */
export function optionBlockerOf(network: Pick<NetworkRecord, "driver" | "options">): Finding | undefined {
  if (network.driver !== "overlay" || !isLan(network)) return undefined;
  return gap("lan-option");
}

/** Returns why policies cannot be enforced on a local network, or undefined if they can. */
function blockerOf(context: CnmContext, network: NetworkRecord): Finding | undefined {
  return optionBlockerOf(network) ?? driverBlockerOf(context, network.driver);
}

/** Returns the reason, if any, that this host can't enforce policies on a driver's networks. */
export function driverBlockerOf(context: CnmContext, driver: string): Finding | undefined {
  if (context.drivers.get(driver)?.bridging === undefined) return gap("unsupported-driver", { driver });
  const missing = context.facts.missingFeature("nftables policy");
  if (missing !== undefined) return gap("kernel-unsupported", { advice: missing.advice });
  if (hasBridgeNetfilter(context)) return undefined;
  return gap("no-br-netfilter");
}

/** Throws FEATURE_MISSING if a network has policies that this host cannot enforce. */
export function assertEnforceable(context: CnmContext, network: NetworkRecord): void {
  const policies = recordedPolicies(context)(network);
  const blocker =
    policies.length === 0
      ? previousPolicyOf(context, network)
      : enforced(policies).length > 0 && blockerOf(context, network);
  if (blocker)
    throw new WeftError(
      "FEATURE_MISSING",
      `cannot enforce the policies on network ${network.name}: ${blocker.text}. Remove the policies, or ${blocker.advice}`,
    );
}

/** Lists the cases where this host allows traffic that the policies deny, or vice versa. */
export function listGaps(context: CnmContext, policiesOf: PoliciesOf): readonly PolicyGap[] {
  return [...context.tables.networks.all()].flatMap((network): readonly PolicyGap[] => {
    const policies = policiesOf(network);
    if (!isLive(network)) return [];
    const blocker = policies.length === 0 ? previousPolicyOf(context, network) : blockerOf(context, network);
    if (blocker !== undefined) return [{ network: network.name, level: "problem", ...blocker }];
    if (policies.length === 0) return [];
    const findings = localMembers(context, network.id).flatMap((member) =>
      memberGaps(context, network, member, policiesOf),
    );
    return [...bridgeGaps(context, network), ...findings].map((finding) => ({
      network: network.name,
      level: "warning",
      ...finding,
    }));
  });
}

/** Finds a policy that stopped applying because its network was recreated with a different scope. */
function previousPolicyOf(context: CnmContext, network: NetworkRecord): Finding | undefined {
  const scope = network.scope === "local" ? "global" : "local";
  const [previous] = enforced(recordedPolicies(context)({ ...network, scope }));
  return previous && gap("previous-network", { network: network.name, policy: previous.name });
}

function bridgeGaps(context: CnmContext, network: NetworkRecord): readonly Finding[] {
  const underlay = driverOf(context, network.driver).underlay?.of(driverNetwork(network));
  if (underlay === undefined) return [];
  return [gap("spoofable", { link: underlay.port ?? underlay.link })];
}

function memberGaps(
  context: CnmContext,
  network: NetworkRecord,
  member: LocalMember,
  policiesOf: PoliciesOf,
): readonly Finding[] {
  const {
    name,
    local: { sandbox },
  } = member;
  const policies = policiesOf(network);
  if (sandbox.labels === undefined) return [gap("labels-unknown", { container: name })];
  const closed = directions.filter((direction) => isolationOf(policies, member, direction) !== undefined);
  const findings = [...imageLabelGaps(member, policies), ...addressGaps(network, member, closed.length > 0)];

  for (const { network: other } of attachmentsOf(context, sandbox.id)) {
    const open = closed.filter(
      (direction) => isolationOf(policiesOf(other), member, direction) === undefined,
    );
    if (open.length > 0)
      findings.push(gap("unrestricted-network", { container: name, network: other.name, directions: open }));
  }
  for (const other of closed.length > 0 ? (sandbox.engineNetworks ?? []) : [])
    findings.push(gap("engine-network", { container: name, network: other }));
  if (sandbox.handover === true && nameRulesOf(context, sandbox, policiesOf).others === "refuse")
    findings.push(gap("docker-dns", { container: name }));
  return findings;
}

function imageLabelGaps({ name, local }: LocalMember, policies: readonly Policy[]): readonly Finding[] {
  const { ofImage = {} } = local.sandbox.labels ?? {};
  return Object.entries(ofImage)
    .filter(([key, value]) => labelsIn(policies).has(`${key}=${value}`))
    .map(([key, value]) => gap("image-label", { container: name, key, value }));
}

/** Returns every label used in the policies' selectors, as `KEY=VALUE`. */
const labelsIn = memoize((policies: readonly Policy[]): ReadonlySet<string> => {
  const selectors = policies.flatMap((policy) => [policy.select, ...peersOf(policy).map(({ peer }) => peer)]);
  return new Set(selectors.flatMap((selector) => labelsOf(selector).map((pair) => pair.join("="))));
});

function addressGaps(
  { pools }: NetworkRecord,
  { name, local: { sandbox } }: LocalMember,
  isClosed: boolean,
): readonly Finding[] {
  try {
    extraAddresses(sandbox.labels?.given ?? {});
  } catch (error) {
    return [gap("invalid-addresses", { container: name, error: messageOf(error) })];
  }
  const outside = extraAddressesOf(sandbox).filter(
    (prefix) => sizeOf(prefix) > 1n || !pools.some(({ pool }) => contains(pool, addressPart(prefix))),
  );
  if (!isClosed || outside.length === 0) return [];
  return [gap("uncovered-addresses", { container: name, addresses: outside })];
}
