import { featureNames, probeFeatures } from "../src/facts/index.ts";
import { isKernelError } from "../src/kernel/index.ts";
import * as sys from "../src/kernel/syscalls.ts";

/** What a test can need of the kernel. weft itself does not probe SCTP, because the probe would load the module on every host. */
export const needNames = [...featureNames, "SCTP"] as const;

/** One of {@link needNames}. */
export type Need = (typeof needNames)[number];

/** The protocol number of SCTP. */
export const IPPROTO_SCTP = 132;

/** Returns the needs that this kernel does not meet, each with its module. */
export function unmetNeeds(
  needs: readonly Need[],
): readonly { readonly name: Need; readonly module: string }[] {
  const unmet = probeFeatures(needs.filter((need) => need !== "SCTP")).filter(({ available }) => !available);
  return needs.includes("SCTP") && !hasSctp() ? [...unmet, { name: "SCTP", module: "sctp" }] : unmet;
}

function hasSctp(): boolean {
  try {
    sys.close(sys.socket(sys.AF_INET, sys.SOCK_STREAM, IPPROTO_SCTP));
    return true;
  } catch (error) {
    if (isKernelError(error)) return false;
    throw error;
  }
}
