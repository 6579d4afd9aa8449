import type { Id, WorkerCall } from "../../core/index.ts";
import type { Forwarding } from "./forward/upstream-server.ts";
import type { NameLookup, NameRules } from "./name-filter.ts";
import type { Publication } from "./name-table.ts";
import type { ViewConfig } from "./name-view.ts";
import type { ServerFds } from "./server.ts";

/** A request to the DNS worker. "stats" returns DnsStats, and the others return undefined. */
export type DnsRequest =
  | {
      readonly kind: "serve";
      readonly sandbox: Id;
      readonly fds: ServerFds;
      /** Shared flag that the worker sets to 1 when it takes ownership of the file descriptors. */
      readonly taken: Int32Array;
    }
  | { readonly kind: "stop"; readonly sandbox: Id }
  | { readonly kind: "flush" }
  | { readonly kind: "stats" }
  | { readonly kind: "close" };

/** A one-way update to the DNS worker. There is no response. */
export type DnsChange =
  | { readonly kind: "view"; readonly sandbox: Id; readonly config: ViewConfig }
  | { readonly kind: "forward"; readonly sandbox: Id; readonly forwarding: Forwarding }
  | { readonly kind: "restrict"; readonly sandbox: Id; readonly rules: NameRules | undefined }
  /** Acknowledges the {@link LookupEvent} with this number: the firewall now allows its addresses. */
  | { readonly kind: "opened"; readonly number: number }
  | { readonly kind: "flush-cache" }
  | {
      readonly kind: "publish";
      readonly network: Id;
      readonly endpoint: Id;
      readonly publication: Publication;
    }
  | { readonly kind: "withdraw"; readonly network: Id; readonly endpoint: Id };

/** A name lookup that the DNS worker reports to the main thread. */
export interface LookupEvent {
  readonly number: number;
  readonly lookup: NameLookup;
}

export type ToDnsWorker = DnsChange | WorkerCall<DnsRequest>;
