import { deepEqual, isWeftError, WeftError } from "../../../core/index.ts";
import type { HostLink } from "../../../linux/facts/index.ts";
import {
  adoptedParent,
  type ParentFacts,
  type ParentRequest,
  type ParentState,
  type VlanParent,
} from "./parent.ts";
import { checkForeignUse, checkNoAddresses } from "./parent-checks.ts";

type LinkFacts = Pick<ParentFacts, "link" | "linksOn" | "addressesOn">;
type Request = Pick<ParentRequest, "use" | "spec">;

/**
 * Re-reads a parent's state: its MTU may have changed, or other software may have replaced weft's VLAN
 * subinterface. Returns the same object if nothing changed or the link is missing.
 */
export function refreshParent(parent: ParentState, request: Request, facts: LinkFacts): ParentState {
  switch (parent.origin) {
    case "dummy":
      return parent;
    case "created": {
      const current = withLowerLink(parent, facts.link(parent.vlan.parent));
      const replacement = usableReplacement(current, request, facts);
      if (replacement !== undefined) return adoptedParent(replacement);
      return deepEqual(current, parent) ? parent : current;
    }
    case "adopted": {
      const link = facts.link(parent.link);
      const current = link === undefined ? parent : adoptedParent(link);
      return deepEqual(current, parent) ? parent : current;
    }
  }
}

/** Copies the underlying link's MTU and primary name, since the record may hold an altname. */
function withLowerLink(parent: VlanParent, lower: HostLink | undefined): VlanParent {
  if (lower === undefined) return parent;
  return { ...parent, mtu: lower.mtu, vlan: { ...parent.vlan, parent: lower.name } };
}

/**
 * Returns a usable, externally created replacement for weft's VLAN subinterface, if any. The host's network
 * configuration may have created one while weft was stopped.
 */
function usableReplacement(parent: VlanParent, request: Request, facts: LinkFacts): HostLink | undefined {
  const link = replacementOf(parent, facts);
  if (link === undefined) return undefined;
  try {
    checkReplacement(link, parent, request, facts);
    return link;
  } catch (error) {
    if (isWeftError(error)) return undefined;
    throw error;
  }
}

/**
 * Throws PARENT_MISSING, PARENT_IN_USE or PARENT_HAS_ADDRESSES if an unsuitable link has taken the name of
 * weft's VLAN subinterface. Using it would put endpoints on the wrong segment or disrupt its other users.
 */
export function checkIfReplaced(parent: VlanParent, request: Request, facts: LinkFacts): void {
  const link = replacementOf(parent, facts);
  if (link !== undefined) checkReplacement(link, parent, request, facts);
}

function replacementOf({ link: name }: VlanParent, facts: LinkFacts): HostLink | undefined {
  const link = facts.link(name);
  return link?.ours === false ? link : undefined;
}

function checkReplacement(
  link: HostLink,
  { link: name, vlan: { parent, id } }: VlanParent,
  request: Request,
  facts: LinkFacts,
): void {
  const { vlan } = link;
  if (vlan?.parent !== parent || vlan.id !== id || vlan.protocol !== "802.1Q")
    throw new WeftError(
      "PARENT_MISSING",
      `parent interface ${name} was replaced by an interface with the same name that is not VLAN ${id} on ` +
        `${parent}. Remove or rename it so that weft can recreate the original`,
    );
  checkForeignUse(link, request, facts);
  if (request.use !== "bridge port" && request.use !== "macvlan passthru") return;
  const alternative =
    "weft will use the existing interface, or delete the interface so that weft can recreate it";
  checkNoAddresses(link.name, alternative, facts);
}
