// Finds cases where policies cannot be enforced or don't behave as their author would expect.

import { addressPart, contains, messageOf, sizeOf, WeftError } from "../../../core/index.ts";
import { isLan } from "../../drivers/index.ts";
import {
  allowedAddressesLabel,
  directions,
  enforced,
  extraAddresses,
  isolationOf,
  labelsOf,
  memoize,
  type Policy,
  peersOf,
} from "../../policy-rules/index.ts";
import { attachmentsOf, type CnmContext, driverOf } from "../context.ts";
import { driverNetwork } from "../driver-calls.ts";
import type { NetworkRecord } from "../records/records.ts";
import type { LocalMember } from "./member.ts";
import { extraAddressesOf, localMembers, type PoliciesOf, recordedPolicies } from "./members.ts";
import { nameRulesOf } from "./name-rules.ts";

/** An enforcement gap to report to the user. Level `problem` means policies aren't enforced at all. */
export interface PolicyGap {
  readonly network: string;
  readonly level: "problem" | "warning";
  readonly text: string;
  readonly advice: string;
}

type Finding = Pick<PolicyGap, "text" | "advice">;

/** Without br_netfilter, a bridge accepts the setting that sends frames to IP rules but ignores it. */
export function hasBridgeNetfilter({ facts }: CnmContext): boolean {
  return facts.sysctl("net/bridge/bridge-nf-call-iptables") !== undefined;
}

/** Returns why a network's options rule out policy enforcement on any host, if they do. */
export function optionBlockerOf(network: Pick<NetworkRecord, "driver" | "options">): Finding | undefined {
  if (network.driver !== "overlay" || !isLan(network)) return undefined;
  return {
    text: "policies are not supported on networks with the lan option, because containers can choose their own addresses",
    advice: "use an overlay network without this option",
  };
}

/** Returns why policies cannot be enforced on a local network, or undefined if they can. */
function blockerOf(context: CnmContext, network: NetworkRecord): Finding | undefined {
  return optionBlockerOf(network) ?? driverBlockerOf(context, network.driver);
}

/** Returns why traffic on a driver's networks bypasses this host's firewall rules, if it does. */
export function driverBlockerOf(context: CnmContext, driver: string): Finding | undefined {
  if (context.drivers.get(driver)?.bridging === undefined)
    return {
      text: `traffic on ${driver} networks bypasses the host firewall`,
      advice: "use a bridge or an overlay network",
    };
  if (hasBridgeNetfilter(context)) return undefined;
  return {
    text: "the br_netfilter kernel module, which is required to filter bridge traffic, is not loaded",
    advice: "run modprobe br_netfilter and add the module to /etc/modules-load.d/weft.conf",
  };
}

/** Throws FEATURE_MISSING if a network has policies that this host cannot enforce. */
export function assertEnforceable(context: CnmContext, network: NetworkRecord): void {
  const blocker = enforced(recordedPolicies(context)(network)).length > 0 && blockerOf(context, network);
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
    if (network.state === "deleting") return [];
    if (policies.length === 0) return previousPolicies(context, network);
    const blocker = blockerOf(context, network);
    if (blocker !== undefined) return [{ network: network.name, level: "problem", ...blocker }];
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

/** Warns if a network was recreated with a different scope, so its old policies no longer apply. */
function previousPolicies(context: CnmContext, network: NetworkRecord): readonly PolicyGap[] {
  const [previous] = recordedPolicies(context)({
    ...network,
    scope: network.scope === "local" ? "global" : "local",
  });
  if (previous === undefined) return [];
  const text = `network ${network.name} is unprotected because policy ${previous.name} belongs to a previous network with the same name but a different scope`;
  return [{ network: network.name, level: "warning", text, advice: "reapply or remove its policies" }];
}

function bridgeGaps(context: CnmContext, network: NetworkRecord): readonly Finding[] {
  const underlay = driverOf(context, network.driver).underlay?.of(driverNetwork(network));
  if (underlay === undefined) return [];
  const text = `other machines on ${underlay.port ?? underlay.link} can spoof container addresses`;
  return [{ text, advice: "if you do not trust them, use a network without a parent interface" }];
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
  if (sandbox.labels === undefined)
    return [
      {
        text: `${name} is isolated because its container engine has not reported its labels`,
        advice: "check weft engine ls. For Podman, run systemctl enable --now podman.socket",
      },
    ];
  const closed = directions.filter((direction) => isolationOf(policies, member, direction) !== undefined);
  const findings = [...imageLabelGaps(member, policies), ...addressGaps(network, member, closed.length > 0)];

  for (const { network: other } of attachmentsOf(context, sandbox.id)) {
    const open = closed.filter(
      (direction) => isolationOf(policiesOf(other), member, direction) === undefined,
    );
    if (open.length > 0)
      findings.push({
        text: `${name} is also on network ${other.name}, where its ${open.join(" and ")} ${open.length > 1 ? "are" : "is"} unrestricted`,
        advice: "apply a policy to that network too",
      });
  }
  for (const other of closed.length > 0 ? (sandbox.engineNetworks ?? []) : [])
    findings.push({
      text: `${name} is also on the container engine's network ${other}, where policies are not enforced`,
      advice: "disconnect it from that network",
    });
  if (sandbox.handover === true && nameRulesOf(context, sandbox, policiesOf).others === "refuse")
    findings.push({
      text: `${name} can resolve any name through Docker's embedded DNS server, which sends queries from the host`,
      advice: "to restrict DNS queries too, run the container with weft or Podman",
    });
  return findings;
}

function imageLabelGaps({ name, local }: LocalMember, policies: readonly Policy[]): readonly Finding[] {
  const { ofImage = {} } = local.sandbox.labels ?? {};
  return Object.entries(ofImage)
    .filter(([key, value]) => labelsIn(policies).has(`${key}=${value}`))
    .map(([key, value]) => ({
      text: `${name} inherits the label ${key}=${value} from its image, and image labels do not grant access`,
      advice: "use a container label that the image does not set",
    }));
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
    return [
      {
        text: `${name} is limited to its assigned addresses (${messageOf(error)})`,
        advice: "recreate it with the label set to a comma-separated list of subnets",
      },
    ];
  }
  const outside = extraAddressesOf(sandbox).filter(
    (prefix) => sizeOf(prefix) > 1n || !pools.some(({ pool }) => contains(pool, addressPart(prefix))),
  );
  if (!isClosed || outside.length === 0) return [];
  return [
    {
      text: `${name} can use ${outside.join(", ")} through its ${allowedAddressesLabel} label, but its policy rules do not cover those addresses`,
      advice: "match them with cidr in the rules for its peers",
    },
  ];
}
