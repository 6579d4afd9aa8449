import {
  addressPart,
  addToAddress,
  type Clock,
  defaultPrefix,
  type Family,
  familyOf,
  type IpAddress,
  isWeftError,
  KeyedLock,
  lengthOf,
  type Prefix,
  parseAddress,
  parsePrefix,
  WeftError,
} from "../../core/index.ts";
import type { Controller, Network, Reservation } from "../../network/cnm/index.ts";
import { isSizeOnly } from "../../network/ipam/index.ts";
import { type DockerNetworks, networkOption } from "./docker-networks.ts";
import type { AddressRequest, PoolId, PoolRequest } from "./messages.ts";

/** Unclaimed reservations expire, because Docker leaks addresses if it crashes while starting a container. */
const reservationTtlMs = 60_000;
/** How many free subnets to scan for a new network. Covers all 31 in Docker's default pools. */
const subnetsAhead = 32;

export interface DockerIpamInit {
  readonly controller: Pick<Controller, "network" | "freeSubnet">;
  readonly networks: Pick<DockerNetworks, "withSubnet" | "removeUnfinished">;
  readonly clock: Clock;
  /** Cancels the reservation expiry timers. */
  readonly signal: AbortSignal;
  /** Called for background errors that can't be returned to Docker. */
  readonly onError: (error: unknown) => void;
}

/** Docker IPAM plugin. Requests arrive before Docker creates the network or endpoint they are for. */
export class DockerIpam {
  readonly #init: DockerIpamInit;
  readonly #lock = new KeyedLock();
  /** Subnets returned to Docker for new networks, which weft's own IPAM may not have allocated yet. */
  readonly #offered = new Set<Prefix>();
  /** Keyed by network ID and address. */
  readonly #reservations = new Map<string, Reservation>();

  constructor(init: DockerIpamInit) {
    this.#init = init;
  }

  /** Throws POOLS_EXHAUSTED, INVALID_PREFIX, or INVALID_IPAM_CONFIG (IPv6-only before Docker 28). */
  async requestPool({ Pool, Options, V6 }: PoolRequest) {
    const network = Options[networkOption];
    if (network !== undefined && Pool === "")
      throw new WeftError("INVALID_IPAM_CONFIG", "a network without IPv4 needs Docker 28 or later");
    const wanted = Pool === "" ? defaultPrefix(V6 ? 6 : 4) : parsePrefix(Pool);
    const subnet = lengthOf(wanted) === 0 || isSizeOnly(wanted) ? await this.#offerSubnet(wanted) : wanted;
    if (network === undefined) {
      this.#offered.add(subnet);
      await this.#init.networks.removeUnfinished(subnet); // or requests for auxiliary addresses would wait for it
    }
    const id: PoolId = { subnet, network };
    return { PoolID: JSON.stringify(id), Pool: subnet, Data: {} };
  }

  /**
   * Picks a free subnet from the far end of the pools. Docker's built-in IPAM allocates from the start of the
   * same default pools, so this avoids a collision when Compose creates a Docker bridge network and a weft
   * network concurrently.
   */
  #offerSubnet(wanted: Prefix): Promise<Prefix> {
    const next = (skipped: readonly Prefix[]) =>
      this.#init.controller.freeSubnet(familyOf(wanted), {
        except: [...this.#offered, ...skipped],
        mayShareRoute: skipped.length === 0,
        ...(isSizeOnly(wanted) && { pool: wanted }),
      });
    return this.#lock.run("subnets", async () => {
      let subnet = await next([]);
      try {
        for (const skipped = [subnet]; skipped.length < subnetsAhead; skipped.push(subnet))
          subnet = await next(skipped);
      } catch (error) {
        if (!isWeftError(error, "POOLS_EXHAUSTED")) throw error;
      }
      this.#offered.add(subnet);
      return subnet;
    });
  }

  releasePool({ subnet }: PoolId): void {
    this.#offered.delete(parsePrefix(subnet));
  }

  /** Throws NETWORK_NOT_FOUND or any {@link reserve} error. */
  async requestAddress({ PoolID: pool, Address, Options }: AddressRequest) {
    const subnet = parsePrefix(pool.subnet);
    const reply = (address: string) => ({ Address: `${address}/${lengthOf(subnet)}`, Data: {} });
    if (Options.RequestAddressType === "com.docker.network.gateway")
      return reply(Address === "" ? addToAddress(addressPart(subnet), 1) : Address);
    const network = await this.#networkOf(pool);
    // Docker requests a network's auxiliary addresses before creating the network.
    if (network === undefined && Address !== "") return reply(Address);
    if (network === undefined)
      throw new WeftError(
        "NETWORK_NOT_FOUND",
        `no weft network has subnet ${subnet}. Remove and recreate the Docker network`,
      );
    const requested = Address === "" ? undefined : parseAddress(Address);
    return { Address: (await this.reserve(network, familyOf(subnet), requested)).address, Data: {} };
  }

  /** Releases an unclaimed address. Addresses in use are released along with their endpoint. */
  async releaseAddress({ PoolID: pool, Address }: AddressRequest): Promise<void> {
    const network = await this.#networkOf(pool);
    if (network !== undefined) await this.release(network, parseAddress(Address));
  }

  /**
   * Reserves an address, reusing any reservation for `requested`. Throws as `Network.reserveAddress` does.
   */
  async reserve(network: Network, family: Family, requested: IpAddress | undefined): Promise<Reservation> {
    const { clock, signal, onError } = this.#init;
    const existing = this.#reservations.get(`${network.id} ${requested}`);
    if (existing !== undefined) return existing;
    const reservation = await network.reserveAddress(family, requested);
    const address = addressPart(reservation.address);
    const key = `${network.id} ${address}`;
    this.#reservations.set(key, reservation);
    const expire = async () => {
      await clock.sleep(reservationTtlMs, signal).catch(() => {}); // shutdown also expires the reservation
      if (this.#reservations.get(key) === reservation) await this.release(network, address);
    };
    expire().catch(onError);
    return reservation;
  }

  /** Drops a reservation, freeing the address unless an endpoint has claimed it. */
  async release(network: Pick<Network, "id">, address: IpAddress): Promise<void> {
    const key = `${network.id} ${address}`;
    const reservation = this.#reservations.get(key);
    this.#reservations.delete(key);
    await reservation?.release();
  }

  async #networkOf({ network, subnet }: PoolId): Promise<Network | undefined> {
    const { controller, networks } = this.#init;
    return network === undefined ? networks.withSubnet(subnet) : controller.network(network);
  }
}
