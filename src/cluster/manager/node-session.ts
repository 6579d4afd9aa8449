import type { TLSSocket } from "node:tls";
import type { Clock } from "../../core/index.ts";
import { type NodeIdentity, peerOf } from "../identity/index.ts";
import type {
  Addresses,
  AddressesRequest,
  Joined,
  JoinRequest,
  LogBatch,
  LogReceipt,
  NodeFacts,
  RecordChanges,
  Renewed,
  TaskReports,
} from "../protocol.ts";
import type { Manager } from "./manager.ts";
import type { RefusalLog } from "./refusal-log.ts";

/** What all sessions of a manager's server share. */
export interface SessionParts {
  readonly manager: Manager;
  readonly clock: Clock;
  readonly refusals: RefusalLog;
}

/** The operations of a manager for one node: those that the certificate of the node's connection allows. */
export class NodeSession {
  readonly #parts: SessionParts;
  readonly #connection: TLSSocket;

  constructor(parts: SessionParts, connection: TLSSocket) {
    this.#parts = parts;
    this.#connection = connection;
  }

  /** The only operation for machines without a certificate. */
  async join(request: JoinRequest): Promise<Joined> {
    try {
      return await this.#parts.manager.join(request);
    } catch (error) {
      throw this.#refused(error);
    }
  }

  renew(signingRequest: string): Promise<Renewed> {
    return this.#parts.manager.renew(this.#node(), signingRequest);
  }

  update(facts: NodeFacts): Promise<void> {
    return this.#parts.manager.updateFacts(this.#node().id, facts);
  }

  leave(): Promise<void> {
    return this.#parts.manager.removeNode(this.#node().id);
  }

  assignAddresses(network: string, request: AddressesRequest): Promise<Addresses> {
    return this.#parts.manager.assignAddresses(this.#node().id, network, request);
  }

  reportTasks(reports: TaskReports): Promise<void> {
    return this.#parts.manager.services.report(this.#node().id, reports);
  }

  sendLogs(batch: LogBatch): Promise<LogReceipt> {
    return this.#parts.manager.services.logs.take(this.#node().id, batch);
  }

  /**
   * Ends when the node is removed or its certificate expires. The node then asks again, and gets the reason as an error.
   */
  async *records(signal: AbortSignal): AsyncIterable<RecordChanges> {
    const { id } = this.#node();
    for await (const changes of this.#parts.manager.follow(id, signal)) {
      if (!this.#isAdmitted) return;
      yield changes;
    }
  }

  /** Returns the node at the other end. Throws CERTIFICATE_REFUSED and NODE_REMOVED. */
  #node(): NodeIdentity {
    try {
      return this.#peer();
    } catch (error) {
      throw this.#refused(error);
    }
  }

  get #isAdmitted(): boolean {
    try {
      this.#peer();
      return true;
    } catch {
      return false;
    }
  }

  #peer(): NodeIdentity {
    const { manager, clock } = this.#parts;
    return peerOf(this.#connection, "worker", (id) => manager.isRemoved(id), clock);
  }

  #refused(error: unknown): unknown {
    this.#parts.refusals.add(this.#connection.remoteAddress, error);
    return error;
  }
}
