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
    text: "a network with the option lan takes no policy, because its containers can choose their addresses",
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
      text: `the frames of a network with the driver ${driver} pass no rules of the host`,
      advice: "use a bridge or an overlay network",
    };
  if (hasBridgeNetfilter(context)) return undefined;
  return {
    text: "the kernel has not loaded br_netfilter, which shows the frames of a bridge to the rules",
    advice: "run modprobe br_netfilter, and name the module in /etc/modules-load.d/weft.conf",
  };
}

/** Throws FEATURE_MISSING if a network has policies that this host cannot enforce. */
export function assertEnforceable(context: CnmContext, network: NetworkRecord): void {
  const blocker = enforced(recordedPolicies(context)(network)).length > 0 && blockerOf(context, network);
  if (blocker)
    throw new WeftError(
      "FEATURE_MISSING",
      `network ${network.name} has policies, but ${blocker.text}: ${blocker.advice}, or remove the policies`,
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
  const text = `network ${network.name} is open: policy ${previous.name} is for a former network of this name, which had another scope`;
  return [
    { network: network.name, level: "warning", text, advice: "apply its policies again, or remove them" },
  ];
}

function bridgeGaps(context: CnmContext, network: NetworkRecord): readonly Finding[] {
  const underlay = driverOf(context, network.driver).underlay?.of(driverNetwork(network));
  if (underlay === undefined) return [];
  const text = `the other machines on ${underlay.port ?? underlay.link} can send under a container's address`;
  return [{ text, advice: "use a network without a parent if you do not trust them" }];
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
        text: `${name} is closed, because its engine has not told its labels`,
        advice: "see weft engine ls; Podman needs systemctl enable --now podman.socket",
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
        text: `${name} is also on network ${other.name}, where its ${open.join(" and ")} ${open.length > 1 ? "are" : "is"} open`,
        advice: "give that network a policy too",
      });
  }
  for (const other of closed.length > 0 ? (sandbox.engineNetworks ?? []) : [])
    findings.push({
      text: `${name} is also on its engine's network ${other}, where no policy holds`,
      advice: "disconnect it from there",
    });
  if (sandbox.handover === true && nameRulesOf(context, sandbox, policiesOf).others === "refuse")
    findings.push({
      text: `${name} can look up any name by Docker's own resolver, which asks from the host`,
      advice: "if not even a name may leave, let weft or Podman run it",
    });
  return findings;
}

function imageLabelGaps({ name, local }: LocalMember, policies: readonly Policy[]): readonly Finding[] {
  const { ofImage = {} } = local.sandbox.labels ?? {};
  return Object.entries(ofImage)
    .filter(([key, value]) => labelsIn(policies).has(`${key}=${value}`))
    .map(([key, value]) => ({
      text: `${name} has the label ${key}=${value} from its image, so the label allows nothing`,
      advice: "give the container a label that its image lacks",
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
        text: `${name} can use only its own addresses: ${messageOf(error)}`,
        advice: "create it anew with subnets and commas between them",
      },
    ];
  }
  const outside = extraAddressesOf(sandbox).filter(
    (prefix) => sizeOf(prefix) > 1n || !pools.some(({ pool }) => contains(pool, addressPart(prefix))),
  );
  if (!isClosed || outside.length === 0) return [];
  return [
    {
      text: `${name} may use ${outside.join(", ")} by its label ${allowedAddressesLabel}, and its own rules do not hold for these addresses`,
      advice: "name them by cidr in the rules of its peers",
    },
  ];
}
