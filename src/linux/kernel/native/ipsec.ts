import { createSecretKey } from "node:crypto";
import { familyOf } from "../../../core/index.ts";
import type { FoundObject, Operation, OpResult } from "../kernel.ts";
import { isKernelError, KernelError } from "../kernel-error.ts";
import { ipsecReqid } from "../marks.ts";
import type { NetlinkRequest } from "../netlink/message.ts";
import type { NetlinkSocket } from "../netlink/socket.ts";
import {
  addPolicy,
  addState,
  deletePolicy,
  deleteState,
  listPolicies,
  listStates,
  replacePolicy,
} from "../netlink/xfrm/index.ts";
import type { IpsecPolicyObject, IpsecStateObject, NetnsRef } from "../objects.ts";

/** An operation that is applied over XFRM netlink. */
export type IpsecOperation = Operation & { readonly object: IpsecStateObject | IpsecPolicyObject };

/** Returns weft's IPsec states and policies. Throws KernelError. */
export function ipsecObjects(socket: NetlinkSocket, netns: NetnsRef): readonly FoundObject[] {
  const states = listStates(socket, ipsecReqid).map(
    ({ source, destination, spi, key }): IpsecStateObject => ({
      kind: "ipsec-state",
      netns,
      source,
      destination,
      spi,
      key: createSecretKey(key),
    }),
  );
  const policies = listPolicies(socket, ipsecReqid).map(
    ({ reqid: _reqid, ...policy }): IpsecPolicyObject => ({ kind: "ipsec-policy", netns, ...policy }),
  );
  return [...states, ...policies].map((object) => ({ object, marked: true }));
}

/** Sends all operations as one datagram and returns the result of each. */
export function applyIpsec(socket: NetlinkSocket, run: readonly IpsecOperation[]): readonly OpResult[] {
  const requests = run.map(requestOf);
  return socket.request(requests).map((error, i): OpResult => {
    const [operation, request] = [run[i], requests[i]];
    if (error === undefined || operation === undefined || request === undefined) return undefined;
    if (operation.op === "delete" && isKernelError(error, "ESRCH", "ENOENT")) return undefined;
    const words = reasonOf(error, operation.object);
    return words === undefined ? error : new KernelError({ ...request, errno: error.errno, words });
  });
}

function requestOf({ op, object }: IpsecOperation): NetlinkRequest {
  if (object.kind === "ipsec-state")
    return op === "delete"
      ? deleteState(object)
      : addState({ ...object, reqid: ipsecReqid, key: object.key.export() });
  if (op === "delete") return deletePolicy(object);
  return (op === "create" ? addPolicy : replacePolicy)({ ...object, reqid: ipsecReqid });
}

/** Explains errors for which the kernel's message is missing or cryptic. */
function reasonOf(
  { errnoName }: KernelError,
  { kind, destination }: IpsecOperation["object"],
): string | undefined {
  switch (errnoName) {
    case "EEXIST":
      return kind === "ipsec-state"
        ? "an IPsec state with this SPI already exists on this host. Choose a different SPI"
        : "another process has an IPsec policy for the same traffic. Run ip xfrm policy to see it";
    case "EPROTONOSUPPORT":
      return `ESP is not available in the kernel. Load the esp${familyOf(destination)} module`;
    case "ENOSYS":
      return "AES-GCM is not available in the kernel. Load the gcm module";
    default:
      return undefined;
  }
}
