import { lookup } from "node:dns/promises";
import { checkOf, type Finding } from "../api/index.ts";
import type { Controller, NetworkRecord } from "../cnm/index.ts";
import { addressPart, type Clock, hostResolver, type Jobs, messageOf, weftDomain } from "../core/index.ts";
import { enforced } from "../policy/index.ts";
import { type Resolved, registerDomain, systemResolved } from "./resolved.ts";

/** The parts of a daemon that {@link HostNames} uses. Only tests set the optional ones. */
export interface HostNamesInit {
  readonly controller: Pick<Controller, "networks" | "policies">;
  readonly jobs: Jobs;
  readonly clock: Pick<Clock, "sleep">;
  readonly resolved?: Resolved;
  /** Returns a name's IPv4 address as the host's programs find it. */
  readonly lookUp?: (name: string) => Promise<string>;
}

/** How often weft checks that systemd-resolved has the domain, in ms. resolved may start later, and a repair makes a new link. */
const registerEveryMs = 10_000;
/** How long the host may take to find the name of weft's resolver, in ms. */
const lookUpWithinMs = 2000;

/** Leads the host's own lookups to weft while some network is exposed, and says when they do not arrive. */
export class HostNames {
  readonly #init: Required<HostNamesInit>;
  #hasJob = false;

  constructor(init: HostNamesInit) {
    const lookUp = async (name: string) => (await lookup(name, { family: 4 })).address;
    this.#init = { resolved: systemResolved, lookUp, ...init };
  }

  /** Keeps weft's server listening and its domain registered with systemd-resolved, until no network is exposed any more. */
  keepRegistered(): void {
    if (this.#hasJob || this.#exposed().length === 0) return;
    const { controller, jobs, resolved } = this.#init;
    const unneeded = new AbortController();
    const job = jobs.group(AbortSignal.any([jobs.signal, unneeded.signal])).add("names on the host");
    this.#hasJob = true;
    void job.repeat({ pauseMs: registerEveryMs }, async () => {
      const network = controller.networks().find((one) => one.info().exposed);
      this.#hasJob = network !== undefined;
      if (network === undefined) return unneeded.abort();
      await network.keepExposed();
      if (resolved.isHere()) await registerDomain(resolved);
    });
  }

  /** Registers the domain for a network that was just exposed. Returns what still hinders the host's programs, with advice. */
  async afterExposure(network: NetworkRecord): Promise<readonly string[]> {
    const { resolved } = this.#init;
    try {
      if (resolved.isHere()) await registerDomain(resolved);
    } catch (error) {
      return [`${messageOf(error)}: weft tries again, and weft doctor shows the result`];
    } finally {
      this.keepRegistered();
    }
    const findings = [await this.#lookUpFinding(), ...this.#policyFindings(network)];
    return findings.flatMap(({ Level, Found, Advice }) => (Level === "ok" ? [] : `${Found}: ${Advice}`));
  }

  /** Returns the doctor's findings about the exposed networks. */
  async findings(): Promise<readonly Finding[]> {
    const exposed = this.#exposed();
    if (exposed.length === 0) return [];
    return [await this.#lookUpFinding(), ...exposed.flatMap((network) => this.#policyFindings(network))];
  }

  #exposed(): readonly NetworkRecord[] {
    const networks = this.#init.controller.networks().map((network) => network.info());
    return networks.filter(({ exposed }) => exposed === true);
  }

  /** It asks as the host's programs do. So it holds for every name server, however it was set up. */
  async #lookUpFinding(): Promise<Finding> {
    const { address, port, name } = hostResolver;
    const check = checkOf("host-dns");
    if ((await this.#addressOf(`${name}.`)) === address)
      return { ...check, Level: "ok", Found: `programs find the names below ${weftDomain}`, Advice: "" };
    const Advice = this.#init.resolved.isHere()
      ? "systemd-resolved runs, so let them ask it: make /etc/resolv.conf a link to /run/systemd/resolve/stub-resolv.conf"
      : `start systemd-resolved, or name dnsmasq in /etc/resolv.conf and give it the line server=/${weftDomain}/${address}#${port}`;
    return {
      ...check,
      Level: "problem",
      Found: `the host's programs do not find the names below ${weftDomain}`,
      Advice,
    };
  }

  async #addressOf(name: string): Promise<string | undefined> {
    const { clock, lookUp } = this.#init;
    const done = new AbortController();
    try {
      return await Promise.race([
        lookUp(name),
        clock.sleep(lookUpWithinMs, done.signal).then(() => undefined),
      ]);
    } catch {
      return undefined; // the name is unknown
    } finally {
      done.abort();
    }
  }

  /** A host always reaches its own containers, but the other nodes judge it by its address. */
  #policyFindings({ name, scope, meshAddresses = [] }: NetworkRecord): readonly Finding[] {
    const policies = enforced(this.#init.controller.policies.list(scope));
    if (
      scope === "local" ||
      !policies.some(({ network, ingress }) => network === name && ingress !== undefined)
    )
      return [];
    return [
      {
        ...checkOf("exposed-network", name),
        Level: "note",
        Found: `the policies of network ${name} hold for this host's programs when they call containers on other nodes`,
        Advice: `let them in by a rule with the cidr of this host's address, ${meshAddresses.map(addressPart).join(" and ")}`,
      },
    ];
  }
}
