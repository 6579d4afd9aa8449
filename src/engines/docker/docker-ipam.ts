import type { Controller, Network, Reservation } from "../../cnm/index.ts";
import {
  addressPart,
  addToAddress,
  type Clock,
  defaultPrefix,
  type Family,
  familyOf,
  firstAddress,
  type IpAddress,
  isWeftError,
  KeyedLock,
  lengthOf,
  type Prefix,
  parseAddress,
  parsePrefix,
  WeftError,
} from "../../core/index.ts";
import { isAnyOfSize } from "../../ipam/index.ts";
import { type DockerNetworks, networkOption } from "./docker-networks.ts";
import type { AddressRequest, PoolId, PoolRequest } from "./messages.ts";

/** How long an address waits for its endpoint, in ms. Docker never gives back the addresses of a start that its crash has cut short. */
const reservedForMs = 60_000;
/** How many free subnets weft looks ahead. The default pools have 31. */
const subnetsAhead = 32;

/** The parts of the daemon that {@link DockerIpam} uses. */
export interface DockerIpamInit {
  readonly controller: Pick<Controller, "network" | "freeSubnet">;
  readonly networks: Pick<DockerNetworks, "withSubnet">;
  readonly clock: Clock;
  /** Ends the waits for the ends of reservations. */
  readonly signal: AbortSignal;
  /** Called for errors for which Docker does not wait. */
  readonly onError: (error: unknown) => void;
}

/** weft as Docker's IPAM plugin. Docker asks for subnets and addresses before it says which network or endpoint they are for. */
export class DockerIpam {
  readonly #init: DockerIpamInit;
  readonly #lock = new KeyedLock();
  /** The subnets that Docker has got for new networks. weft's own IPAM learns of one only with the network's name. */
  readonly #promised = new Set<Prefix>();
  /** By network and address. */
  readonly #reservations = new Map<string, Reservation>();

  constructor(init: DockerIpamInit) {
    this.#init = init;
  }

  /** Throws POOLS_EXHAUSTED, INVALID_PREFIX, and INVALID_IPAM_CONFIG for a network without IPv4 in Docker 27 and older. */
  async requestPool({ Pool, Options, V6 }: PoolRequest) {
    const network = Options[networkOption];
    if (network !== undefined && Pool === "")
      throw new WeftError("INVALID_IPAM_CONFIG", "a network without IPv4 needs Docker 28 or later");
    const wanted = Pool === "" ? defaultPrefix(V6 ? 6 : 4) : parsePrefix(Pool);
    const subnet = lengthOf(wanted) === 0 || isAnyOfSize(wanted) ? await this.#promiseAny(wanted) : wanted;
    if (network === undefined) this.#promised.add(subnet);
    const id: PoolId = { subnet, network };
    return { PoolID: JSON.stringify(id), Pool: subnet, Data: {} };
  }

  /**
   * Docker's own IPAM driver has the same default pools as weft's, and takes the first subnet that is not on the host yet. Compose
   * creates networks of both at once. So weft takes the last of the next free subnets.
   */
  #promiseAny(wanted: Prefix): Promise<Prefix> {
    const next = (passed: readonly Prefix[]) =>
      this.#init.controller.freeSubnet(familyOf(wanted), {
        except: [...this.#promised, ...passed],
        mayShareRoute: passed.length === 0,
        ...(isAnyOfSize(wanted) && { pool: wanted }),
      });
    return this.#lock.run("subnets", async () => {
      let subnet = await next([]);
      try {
        for (const passed = [subnet]; passed.length < subnetsAhead; passed.push(subnet))
          subnet = await next(passed);
      } catch (error) {
        if (!isWeftError(error, "POOLS_EXHAUSTED")) throw error;
      }
      this.#promised.add(subnet);
      return subnet;
    });
  }

  releasePool({ subnet }: PoolId): void {
    this.#promised.delete(parsePrefix(subnet));
  }

  /** Throws the errors of {@link reserve}, and NETWORK_NOT_FOUND. */
  async requestAddress({ PoolID: pool, Address, Options }: AddressRequest) {
    const subnet = parsePrefix(pool.subnet);
    const answer = (address: string) => ({ Address: `${address}/${lengthOf(subnet)}`, Data: {} });
    if (Options.RequestAddressType === "com.docker.network.gateway")
      return answer(Address === "" ? addToAddress(firstAddress(subnet), 1) : Address);
    const network = await this.#networkOf(pool);
    // Docker asks for the auxiliary addresses of a new network before it creates the network.
    if (network === undefined && Address !== "") return answer(Address);
    if (network === undefined)
      throw new WeftError(
        "NETWORK_NOT_FOUND",
        `weft has no network with the subnet ${subnet}: remove Docker's, and create it again`,
      );
    const named = Address === "" ? undefined : parseAddress(Address);
    return { Address: (await this.reserve(network, familyOf(subnet), named)).address, Data: {} };
  }

  /** Frees an address that no endpoint has taken. The others become free with their endpoints. */
  async releaseAddress({ PoolID: pool, Address }: AddressRequest): Promise<void> {
    const network = await this.#networkOf(pool);
    if (network !== undefined) await this.release(network, parseAddress(Address));
  }

  /** Reserves an address, or returns the reservation that `named` has already. Throws the errors of `Network.reserveAddress`. */
  async reserve(network: Network, family: Family, named: IpAddress | undefined): Promise<Reservation> {
    const { clock, signal, onError } = this.#init;
    const earlier = this.#reservations.get(`${network.id} ${named}`);
    if (earlier !== undefined) return earlier;
    const reservation = await network.reserveAddress(family, named);
    const address = addressPart(reservation.address);
    const key = `${network.id} ${address}`;
    this.#reservations.set(key, reservation);
    const expire = async () => {
      await clock.sleep(reservedForMs, signal).catch(() => {}); // the adapter's end ends the reservation too
      if (this.#reservations.get(key) === reservation) await this.release(network, address);
    };
    expire().catch(onError);
    return reservation;
  }

  /** Ends a reservation. The address becomes free, unless an endpoint has taken it. */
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
