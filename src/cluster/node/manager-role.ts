import { isIP } from "node:net";
import { type Clock, type Id, newId, parseAddress, type Random, WeftError } from "../../core/index.ts";
import type { EtcdPeers } from "../../drivers/index.ts";
import { EtcdStore, MovableStore, replaceEntries, type Store } from "../../store/index.ts";
import { campaign, type Standing } from "../etcd/election.ts";
import type { EtcdConfig, EtcdProcess } from "../etcd/etcd-process.ts";
import { etcdPort, keepSeats, peerUrl } from "../etcd/seats.ts";
import type { HostProbes } from "../host-probes.ts";
import { createSigningRequest, isSignedBy, serverTls } from "../identity/index.ts";
import { fabricIn } from "../manager/cluster-records.ts";
import { Manager } from "../manager/manager.ts";
import { watchEveryMs } from "../manager/node-watch.ts";
import type { NodeRecord } from "../manager/records.ts";
import type { Goodbye } from "../protocol.ts";
import { anyAddress } from "./first-manager.ts";
import type { Managers } from "./managers.ts";
import type { NodeNetwork } from "./node-network.ts";
import type { EtcdRecord, NodeRecords } from "./node-records.ts";
import type { NodeLog, Problems } from "./problems.ts";

/** The parts of a node that {@link ManagerRole} uses. */
export interface ManagerRoleInit {
  readonly records: NodeRecords;
  /** Has the cluster's records until a second manager comes. */
  readonly localStore: Store;
  readonly etcd: EtcdProcess;
  readonly managers: Managers;
  readonly network: NodeNetwork;
  readonly problems: Problems;
  readonly probes: HostProbes;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: NodeLog;
  readonly isAlive: (node: Id) => boolean;
  /** Asks for the next call of {@link ManagerRole.keep}. */
  readonly wake: () => void;
}

/** How often the leader looks at etcd's members and the keys, and how often a starting manager asks for etcd, in ms. */
const lookEveryMs = 1000;
const retryMs = 200;
/** How long the first etcd may take to start, in ms. */
const firstStartMs = 15_000;
/** How long a manager that ends goes on after its goodbye, in ms, so that the nodes get the last records. */
const handOverMs = 200;
/** How long it waits at most for the successors of its tasks, when its host shuts down, in ms. */
const successorsMs = 5000;
/** How long new keys wait for a node that is down, in ms. */
const keysPatienceMs = 45_000;
/** After so long without a quorum, in ms, any machine may connect to etcd. Another manager may have an address that nobody could record. */
const etcdOpensMs = 30_000;

/**
 * Makes this host a manager while its record says so: it has the cluster's records, answers the nodes, and may lead. The only
 * manager of a cluster keeps the records in its own store. With a second manager, they move to etcd.
 */
export class ManagerRole {
  readonly #init: ManagerRoleInit;
  /** Ends the work of this manager. Absent on a worker. */
  #term: AbortController | undefined;
  #open: { readonly manager: Manager; readonly store: MovableStore } | undefined;
  #server: Awaited<ReturnType<NodeNetwork["serve"]>> | undefined;
  #campaign: Promise<void> | undefined;
  #leading: AbortController | undefined;
  #quorum = new AbortController();
  /** Since when {@link etcdPeers} has found no quorum, in ms of the monotonic clock. */
  #noQuorumSince: number | undefined;

  constructor(init: ManagerRoleInit) {
    this.#init = init;
  }

  /** Undefined on a worker, and until this host's etcd has found a quorum. */
  get manager(): Manager | undefined {
    return this.#open?.manager;
  }

  get standing(): Standing {
    if (this.#open === undefined || this.#quorum.signal.aborted) return "no quorum";
    return this.#leading === undefined ? "follower" : "leader";
  }

  /** Returns who may connect to this host's etcd. Undefined if it has none, or if anybody may. Has to be called every few seconds. */
  etcdPeers(): EtcdPeers | undefined {
    const { records, clock } = this.#init;
    const { own, nodes, member } = records;
    const others = nodes.filter(({ id, role, seat }) => id !== own?.id && (role === "manager" || seat));
    const hasEtcd = member?.etcd !== undefined || (own?.role === "manager" && others.length > 0);
    const now = clock.monotonic();
    this.#noQuorumSince = hasEtcd && this.standing === "no quorum" ? (this.#noQuorumSince ?? now) : undefined;
    if (member === undefined || !hasEtcd || now - (this.#noQuorumSince ?? now) >= etcdOpensMs)
      return undefined;
    const managers = others.flatMap(({ id, address }) => [address, this.manager?.sources.get(id) ?? address]);
    const usable = managers.filter((one) => isIP(one) !== 0 && !one.includes("%")); // a socket may name no address, or one with a zone
    return { port: etcdPort(member.manager.port), managers: usable.map(parseAddress) };
  }

  /** Opens the records, if this host is a manager that has not opened them yet. */
  begin(): void {
    const { records, localStore } = this.#init;
    const { listen, etcd } = records.joined;
    if (listen === undefined || this.#term !== undefined) return;
    this.#term = new AbortController();
    const { signal } = this.#term;
    if (etcd === undefined) {
      this.#use(localStore, signal);
      this.#stand("leader");
    } else this.#campaign = this.#joinElection(signal);
  }

  /** Takes the next steps towards the role in this host's record. Throws what keeps it from doing so. */
  async keep(): Promise<void> {
    const { records, etcd, network, log } = this.#init;
    const { own } = records;
    if (own !== undefined) await this.#keepSeat(own);
    const member = records.joined;
    if (own !== undefined && member.etcd !== undefined) await etcd.run(this.#etcdConfig(own, member.etcd));
    // A demoted manager's etcd goes on until its seat is gone, because the other managers may need its vote for the removal.
    if (own?.role === "worker") return this.#end();
    this.begin();
    const { manager } = this;
    const { listen, credentials } = member;
    if (manager === undefined || listen === undefined) return;
    this.#server ??= await network.serve({
      manager,
      credentials,
      ...listen,
      log,
      quorum: () => this.#quorum.signal,
    });
    if (
      own !== undefined &&
      member.etcd === undefined &&
      records.nodes.some(({ id, role }) => role === "manager" && id !== own.id)
    )
      await this.#moveToEtcd(own);
  }

  /** Follows a change of this host's certificate, of its address, or of the CAs. */
  async renew(): Promise<void> {
    const { records, etcd } = this.#init;
    const { own, joined: member } = records;
    this.#server?.setTls(serverTls(member.credentials));
    if (own?.role !== "manager" || member.etcd === undefined) return;
    const isCurrent =
      member.etcd.address === own.address && isSignedBy(member.etcd.certificate, member.credentials.ca);
    const renewed = isCurrent ? member.etcd : { ...member.etcd, ...(await this.#newCertificate(own)) };
    if (!isCurrent) await records.putMember({ ...member, etcd: renewed });
    await etcd.run(this.#etcdConfig(own, renewed));
  }

  /** Acts on this host's own goodbye, if this host is the leader: there may be no other manager to do it. Throws the store's errors. */
  async handOver(reason: Goodbye["Reason"]): Promise<void> {
    const { records, clock } = this.#init;
    if (this.standing !== "leader" || records.nodes.length === 1) return;
    const { manager } = this;
    await manager?.services.decide();
    // The tasks that take the place of this host's may need addresses from this manager.
    const isPreparing = () =>
      manager?.services
        .tasks()
        .some(({ state, wanted }) => wanted === "running" && ["assigned", "preparing"].includes(state));
    const end = clock.monotonic() + (reason === "shutdown" ? successorsMs : 0);
    do await clock.sleep(handOverMs);
    while (clock.monotonic() < end && isPreparing());
  }

  /** Stops the manager and its etcd. */
  async close(): Promise<void> {
    await this.#end();
    await this.#init.etcd.stop();
  }

  /** Takes the seat in etcd that the leader has given to this node, or gives a former seat up. */
  async #keepSeat(own: NodeRecord): Promise<void> {
    const { records, etcd } = this.#init;
    const { role, seat, address } = own;
    const { etcd: held, manager, listen } = records.joined;
    if (
      listen !== undefined &&
      (seat === undefined ? role === "worker" : held !== undefined && seat.member !== held.member)
    ) {
      await this.#end();
      await etcd.erase();
      await replaceEntries(this.#init.localStore, []);
      const host =
        records.nodes.find((node) => node.role === "manager" && node !== own)?.address ?? manager.host;
      await records.putMember({
        ...records.joined,
        manager: { ...manager, host },
        listen: undefined,
        etcd: undefined,
      });
    }
    const member = records.joined;
    if (role !== "manager" || seat === undefined || member.listen !== undefined) return;
    const certified = await this.#newCertificate(own);
    await etcd.erase();
    await records.putMember({
      ...member,
      listen: anyAddress(address, manager.port),
      etcd: { member: seat.member, ...certified },
    });
  }

  /** Starts an etcd cluster with this host alone, and moves the records there. A crash before putMember() leaves them where they were. */
  async #moveToEtcd(own: NodeRecord): Promise<void> {
    const { records, etcd, random, log } = this.#init;
    const [open, term] = [this.#open, this.#term];
    if (open === undefined || term === undefined) return;
    const certified = await this.#newCertificate(own);
    let target: Store | undefined;
    try {
      await etcd.erase();
      await etcd.run({ ...this.#etcdConfig(own, certified), newCluster: newId(random) });
      target = await this.#openEtcd(AbortSignal.timeout(firstStartMs));
      const member = (await etcd.client.call("cluster/member/list")).header.member_id;
      await open.store.moveTo(target, () =>
        records.putMember({ ...records.joined, etcd: { member, ...certified } }),
      );
    } catch (error) {
      await target?.close();
      await etcd.erase();
      throw error;
    }
    log.info({}, "the cluster's records are in etcd now");
    this.#campaign = this.#joinElection(term.signal);
  }

  async #newCertificate({ address }: NodeRecord): Promise<Omit<EtcdRecord, "member">> {
    const { key, request } = await createSigningRequest();
    const { Certificate } = await this.#init.managers.ask((manager) => manager.certifyEtcd(request));
    return { address, certificate: Certificate, key };
  }

  #etcdConfig(own: NodeRecord, { certificate, key }: Omit<EtcdRecord, "member">): EtcdConfig {
    const { nodes, joined } = this.#init.records;
    const { listen, manager, credentials } = joined;
    const seated = [own, ...nodes.filter(({ seat }) => seat !== undefined)];
    return {
      node: own.id,
      listen: peerUrl(listen?.host ?? own.address, manager.port),
      peers: new Map(seated.map(({ id, address }) => [id, peerUrl(address, manager.port)])),
      credentials: { certificate, key, ca: credentials.ca },
    };
  }

  /** Waits until this host's etcd votes and has a quorum. Throws STORE when `signal` fires. */
  async #openEtcd(signal: AbortSignal): Promise<Store> {
    const { etcd, clock, random } = this.#init;
    while (!signal.aborted) {
      const store = await EtcdStore.open({ client: etcd.client, clock, random }).catch(() => undefined);
      if (store !== undefined) return store;
      await clock.sleep(retryMs);
    }
    throw new WeftError("STORE", `etcd does not start: ${etcd.lastWords}`);
  }

  async #joinElection(signal: AbortSignal): Promise<void> {
    const { etcd, clock, localStore, problems, wake } = this.#init;
    await problems.attempt("records from before etcd", () => replaceEntries(localStore, []));
    if (this.#open === undefined) {
      const store = await this.#openEtcd(signal).catch(() => undefined); // the term has ended
      if (store === undefined) return;
      this.#use(store, signal);
      wake();
    }
    await campaign(etcd.client, clock, (standing) => this.#stand(standing), signal);
  }

  #use(backing: Store, signal: AbortSignal): void {
    const store = new MovableStore(backing);
    this.#open = { store, manager: new Manager(store, this.#init.clock, this.#init.random) };
    this.#watchNodes(this.#open.manager, signal);
  }

  /** Begins or ends the leader's loops, and ends the nodes' streams when the quorum is lost. */
  #stand(standing: Standing): void {
    if (standing === "no quorum") this.#quorum.abort();
    else if (this.#quorum.signal.aborted) this.#quorum = new AbortController();
    if (standing !== "leader") {
      this.#leading?.abort();
      this.#leading = undefined;
    } else if (this.#leading === undefined && this.#open !== undefined) {
      this.#leading = new AbortController();
      this.#lead(this.#open.manager, this.#open.store, this.#leading.signal);
    }
  }

  #lead(manager: Manager, store: Store, signal: AbortSignal): void {
    const { problems, records, etcd, clock, isAlive } = this.#init;
    void problems.repeat("tasks", lookEveryMs, signal, () => {
      problems.delete("tasks"); // the loop runs until its next failure
      return manager.services.run(signal);
    });
    // If the keys went on without a node that is silent only for a while, its containers would lose packets.
    const heard = new Map<Id, number>();
    void problems.repeat("keys", lookEveryMs, signal, () => {
      const now = clock.monotonic();
      for (const { id } of records.nodes)
        if (isAlive(id) || !heard.has(id) || manager.statusOf(id).state !== "down") heard.set(id, now);
      return manager.rotation.turnKeys((node) => now - (heard.get(node) ?? now) < keysPatienceMs);
    });
    void problems.repeat("CA", lookEveryMs, signal, () => manager.rotation.turnCa());
    void problems.repeat("members of etcd", lookEveryMs / 2, signal, async () => {
      const {
        etcd: held,
        node,
        manager: { port },
      } = records.joined;
      if (held !== undefined) await keepSeats(store, etcd.client, node, port);
    });
  }

  /** Looks at the nodes' heartbeats until `signal` fires. A node speaks to one manager, so the managers ask each other. */
  #watchNodes(manager: Manager, signal: AbortSignal): void {
    const { problems, records, managers, probes, clock } = this.#init;
    const own = records.joined.node;
    void problems.repeat("nodes", watchEveryMs, signal, () => {
      const { gossipPort: port } = fabricIn(manager.records);
      return manager.watch.look({
        own,
        hasQuorum: this.standing !== "no quorum",
        leads: this.standing === "leader",
        probe: ({ id, address }) => probes.probe(id, { address, port }),
      });
    });
    void problems.repeat("heartbeats at other managers", lookEveryMs, signal, async () => {
      const asked = clock.monotonic();
      for (const { id, role } of records.nodes)
        if (role === "manager" && id !== own)
          managers
            .at(id)
            .heard()
            .then(
              (heard) => manager.watch.hearOf(heard, asked),
              () => {},
            ); // its nodes turn to another manager
    });
  }

  async #end(): Promise<void> {
    if (this.#term === undefined) return;
    this.#term.abort();
    this.#stand("no quorum");
    await this.#server?.close(0);
    await this.#campaign;
    const open = this.#open;
    this.#term = this.#open = this.#server = undefined;
    await open?.store.close();
  }
}
