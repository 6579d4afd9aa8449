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
  ManagerStatus,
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
  /** Returns a signal that fires when the manager has no quorum. */
  readonly quorum: () => AbortSignal;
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

  async renew(signingRequest: string): Promise<Renewed> {
    return this.#parts.manager.renew(await this.#node(), signingRequest);
  }

  async certifyEtcd(signingRequest: string): Promise<Renewed> {
    const { id } = await this.#node();
    return this.#parts.manager.certifyEtcd(id, signingRequest).catch((error: unknown) => {
      throw this.#refused(error);
    });
  }

  async status(): Promise<ManagerStatus> {
    await this.#node();
    const { manager, quorum } = this.#parts;
    return { HasQuorum: !quorum().aborted, Restored: manager.info().restored ?? 0 };
  }

  async update(facts: NodeFacts): Promise<void> {
    return this.#parts.manager.updateFacts((await this.#node()).id, facts);
  }

  async leave(): Promise<void> {
    return this.#parts.manager.removeNode((await this.#node()).id);
  }

  async assignAddresses(network: string, request: AddressesRequest): Promise<Addresses> {
    return this.#parts.manager.assignAddresses((await this.#node()).id, network, request);
  }

  async reportTasks(reports: TaskReports): Promise<void> {
    return this.#parts.manager.services.report((await this.#node()).id, reports);
  }

  async sendLogs(batch: LogBatch): Promise<LogReceipt> {
    return this.#parts.manager.services.logs.take((await this.#node()).id, batch);
  }

  /**
   * Ends when the node is removed or its certificate expires, and when this manager loses the quorum. The node then asks again,
   * and gets the reason as an error.
   */
  async *records(signal: AbortSignal): AsyncIterable<RecordChanges> {
    const { manager, quorum } = this.#parts;
    const { id } = await this.#node();
    await manager.catchUp(); // the node may have newer records from another manager
    for await (const changes of manager.follow(id, AbortSignal.any([signal, quorum()]))) {
      if (!this.#isAdmitted) return;
      yield changes;
    }
  }

  /** Returns the node at the other end. Throws CERTIFICATE_REFUSED and NODE_REMOVED. */
  async #node(): Promise<NodeIdentity> {
    // The node may have joined a moment ago at another manager.
    if (this.#connection.authorized && !this.#isAdmitted) await this.#parts.manager.catchUp();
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
