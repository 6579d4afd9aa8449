import { messageOf, type Prefix, WeftError } from "../core/index.ts";
import { parseBlock } from "./ranges.ts";

/** The label by which the operator lets a container use more addresses than weft has given it. It is a label, because all engines have those. */
export const allowedAddressesLabel = "weft.allowed-addresses";

/** Reads the label's subnets and addresses, which have commas between them. Throws INVALID_OPTION. */
export function furtherAddresses(labels: Readonly<Record<string, string>>): readonly Prefix[] {
  try {
    return labels[allowedAddressesLabel]?.split(",").map((text) => parseBlock(text.trim())) ?? [];
  } catch (cause) {
    throw new WeftError("INVALID_OPTION", `invalid label ${allowedAddressesLabel}: ${messageOf(cause)}`, {
      cause,
    });
  }
}
