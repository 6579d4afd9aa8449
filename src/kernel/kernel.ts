import type { Family, IpAddress, MacAddress, ProtocolNumber } from "../core/index.ts";
import type { KernelError } from "./kernel-error.ts";
import type { Flow, UnseenFlow } from "./netlink/conntrack/index.ts";
import type { KernelObject, NetnsRef, NftElementObject } from "./objects.ts";

/** One change to the host. */
export type Operation =
  | { readonly op: "create"; readonly object: KernelObject }
  /** The object exists with the value `former`, which can be changed in place. */
  | { readonly op: "change"; readonly object: KernelObject; readonly former: KernelObject }
  /** `object` is the state that weft believes to exist. If the object is already gone, the deletion succeeds. */
  | { readonly op: "delete"; readonly object: KernelObject };

/**
 * The result of an operation: undefined for success, the error of the kernel, or "skipped" because another operation
 * failed.
 */
export type Outcome = KernelError | "skipped" | undefined;

/**
 * An action that follows a change, such as announcing an address. It has to be safe to repeat: it runs once after its
 * change, and again if a crash interrupted the change. A failure is reported, but the change stays.
 */
export type Effect = AnnounceEffect | DeleteFlowsEffect | ReplaceFlowsEffect | RenewElementsEffect;

/**
 * Announces the holder of addresses to the neighbours, so that they replace the former holder's MAC address in their
 * caches. Sends gratuitous ARP (RFC 5227 §2.3) or unsolicited neighbour advertisements (RFC 4861 §7.2.6).
 */
export interface AnnounceEffect {
  readonly effect: "announce";
  readonly netns: NetnsRef;
  readonly link: string;
  /** The MAC address to announce. Default: the link's own. */
  readonly mac?: MacAddress | undefined;
  readonly addresses: readonly IpAddress[];
}

/**
 * Deletes the conntrack entries of all flows that match the given fields. The next packet of such a flow is filtered
 * and translated anew. UDP needs this most: a client that keeps sending keeps its entry alive, even after the target is
 * gone.
 */
export interface DeleteFlowsEffect {
  readonly effect: "delete-flows";
  /** The namespace that has the conntrack entries: the one that translates the addresses. */
  readonly netns: NetnsRef;
  readonly family: Family;
  /** Absent: any protocol. */
  readonly protocol?: ProtocolNumber | undefined;
  /** Source address before any translation. For traffic that leaves a sandbox, this is the sandbox's address. */
  readonly originalSource?: IpAddress | undefined;
  /** Destination address before any translation, as the client uses it. */
  readonly originalAddress?: IpAddress | undefined;
  /** Destination port before any translation. */
  readonly originalPort?: number | undefined;
  /** Source address of the replies. Behind DNAT, this is the sandbox's address. */
  readonly replySource?: IpAddress | undefined;
}

/** Deletes conntrack entries of the host, and then tells conntrack of connections that began while it did not see them. */
export interface ReplaceFlowsEffect {
  readonly effect: "replace-flows";
  readonly deleted: readonly Flow[];
  readonly added: readonly UnseenFlow[];
}

/** Changes the host's dynamic sets, whose elements no plan has. The timeout of each renewed element begins now. */
export interface RenewElementsEffect {
  readonly effect: "renew-elements";
  readonly deleted: readonly NftElementObject[];
  readonly renewed: readonly NftElementObject[];
}

/** The result of an effect: undefined for success. */
export type EffectOutcome = Error | undefined;

/** Selects what {@link Kernel.read} reads. */
export interface KernelQuery {
  /** Namespaces to read completely. Those that do not exist are left out of the result. */
  readonly namespaces: readonly NetnsRef[];
  /**
   * Those of `namespaces` that no owner wants any more. A crash can leave the file of a namespace without the
   * namespace. For `givenUp`, `read` reports the namespace even then, so that the reconciler removes the file.
   */
  readonly givenUp?: ReadonlySet<NetnsRef> | undefined;
  /** The folder of weft's namespaces. Everything in it belongs to weft. */
  readonly netnsFolder?: string | undefined;
  /** The folder of the sandboxes' files. Everything in it belongs to weft. */
  readonly fileFolder?: string | undefined;
  /** Reads only the host's nftables rules: weft's own tables, and weft's accept rules in chains of other programs. */
  readonly only?: "rules" | undefined;
  /**
   * Objects to read one by one, because a dump does not have them: sysctls, files outside `fileFolder`, and ports,
   * addresses and up states in namespaces that are not in `namespaces`.
   */
  readonly lookUp: readonly KernelObject[];
}

/** An object that exists. */
export interface Found {
  readonly object: KernelObject;
  /** Whether the object carries weft's mark or lies in a folder of weft's. If no owner wants it, it is a leftover. */
  readonly marked: boolean;
}

/**
 * Reads and changes everything on a host that weft manages. A kernel knows no owners, no order and no policy; the
 * reconciler does. There are two implementations: LinuxKernel works by netlink, MemoryKernel keeps the objects in
 * memory.
 */
export interface Kernel {
  /** Returns the objects that exist. Throws KernelError. */
  read(query: KernelQuery): Promise<readonly Found[]>;
  /**
   * Executes the operations in order, in batches where the kernel allows it, and returns the result of each. After a
   * failure, the kernel may still execute the rest of the batch. The later batches are skipped.
   *
   * Consecutive operations on the nftables rules of one namespace are a transaction. If the kernel refuses it, each
   * refused operation has its own error, and all others of the transaction are skipped, including earlier ones.
   */
  apply(operations: readonly Operation[]): Promise<readonly Outcome[]>;
  /**
   * Runs the effects and returns the result of each. A failure does not stop the others. Effects that need the same
   * request to the kernel share it.
   */
  run(effects: readonly Effect[]): Promise<readonly EffectOutcome[]>;
  /** Closes the sockets. */
  close(): void;
}
