import type { WorkerCall } from "../../core/index.ts";
import type { PortProxy } from "./port-proxies.ts";
import type { ProxyLimits } from "./proxy-context.ts";

/** A request to the proxy worker. Requests are handled in order, and only "stats" returns a value. */
export type ProxyRequest =
  | { readonly kind: "serve"; readonly proxies: readonly PortProxy[] }
  | { readonly kind: "stop"; readonly ids: readonly string[] }
  | { readonly kind: "stats" }
  | { readonly kind: "close" };

export type ToProxyWorker = WorkerCall<ProxyRequest>;

/** The `workerData` passed to the proxy thread. */
export interface ProxyWorkerStart {
  /** Path of the network namespace from which the proxies connect to targets. */
  readonly netnsPath: string;
  readonly limits: ProxyLimits;
  /** An eventfd(2) used to wake the worker after posting a message or setting {@link exiting}. */
  readonly wakeFd: number;
  /** A shared flag, set to 1 to make the thread exit immediately because the process is exiting. */
  readonly exiting: Int32Array;
  /** Memory for the `DescriptorLedger`, which lets the service close a crashed worker's descriptors. */
  readonly ledger: SharedArrayBuffer;
}
