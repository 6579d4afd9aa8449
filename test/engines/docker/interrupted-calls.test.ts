// Crashes weft at each plugin call, and checks that it ends up agreeing with Docker.
//
// Docker retries a call that gets no response, but its first write consumes the body, so the retry is empty
// (callWithRetry in moby's pkg/plugins/client.go). It rolls back a failed setup and ignores errors during
// teardown. It lists an endpoint from after CreateEndpoint until before DeleteEndpoint (libnetwork/endpoint.go).

import assert from "node:assert/strict";
import type { EngineFixture } from "../engine-fixture.ts";
import { dockerTest, sandboxKey } from "./docker-fixture.ts";

const moments = ["before", "after receiving", "after committing"] as const;
const Subnet = "10.77.0.0/16";

/** Replays Docker's calls, and crashes weft once, at the call named `target`. */
class InterruptedDocker {
  readonly #host: EngineFixture;
  readonly #moment: (typeof moments)[number];
  target: string | undefined;
  #lastId = 0;
  #pool: object = {};
  #network = "";

  constructor(host: EngineFixture, moment: (typeof moments)[number], target: string) {
    this.#host = host;
    this.#moment = moment;
    this.target = target;
  }

  async createNetwork(): Promise<void> {
    const { engine } = this.#host;
    const NetworkID = this.#newId();
    const { PoolID, Pool } = await this.#call("IpamDriver.RequestPool", { Pool: Subnet });
    assert.equal(Pool, Subnet);
    this.#pool = { PoolID };
    try {
      const auxiliary = await this.#call(
        "IpamDriver.RequestAddress",
        { PoolID, Address: "10.77.0.9" },
        "an auxiliary RequestAddress",
      );
      const IPv4Data = [{ Pool, AuxAddresses: { router: auxiliary.Address } }];
      await this.#call("NetworkDriver.CreateNetwork", { NetworkID, IPv4Data, Options: {} });
    } catch (error) {
      await this.#tearDown("IpamDriver.ReleasePool", this.#pool);
      throw error;
    }
    this.#network = NetworkID;
    engine.networks.set(NetworkID, { Name: "mine", Driver: "weft", IPAM: { Config: [{ Subnet }] } });
    engine.emit("network", "create", NetworkID, { type: "weft" });
  }

  /** Starts a container with a static address, which any leftover would block. Returns a function to stop it. */
  async start(): Promise<() => Promise<void>> {
    const { members } = this.#host.engine;
    const ids = { NetworkID: this.#network, EndpointID: this.#newId() };
    const request = { ...this.#pool, Address: "10.77.0.5" };
    const undo: (() => unknown)[] = [];
    const stop = async () => {
      for (const step of undo.toReversed()) await step();
    };
    try {
      const { Address } = await this.#call("IpamDriver.RequestAddress", request);
      undo.push(() => this.#tearDown("IpamDriver.ReleaseAddress", request));
      await this.#call("NetworkDriver.CreateEndpoint", { ...ids, Interface: { Address } });
      undo.push(() => this.#tearDown("NetworkDriver.DeleteEndpoint", ids));
      members.set("c1", ids.EndpointID);
      undo.push(() => members.delete("c1"));
      await this.#call("NetworkDriver.Join", { ...ids, SandboxKey: sandboxKey(`a${this.#lastId}`) });
      undo.push(() => this.#tearDown("NetworkDriver.Leave", ids));
      await this.#call("NetworkDriver.ProgramExternalConnectivity", ids);
      undo.push(() => this.#tearDown("NetworkDriver.RevokeExternalConnectivity", ids));
      await this.#call("NetworkDriver.EndpointOperInfo", ids);
      return stop;
    } catch (error) {
      await stop();
      throw error;
    }
  }

  async removeNetwork(): Promise<void> {
    await this.#tearDown("IpamDriver.ReleasePool", this.#pool);
    await this.#tearDown("NetworkDriver.DeleteNetwork", { NetworkID: this.#network });
    this.#host.engine.networks.delete(this.#network);
    this.#host.engine.emit("network", "destroy", this.#network, { type: "weft" });
  }

  async #call(method: string, message: object, name = method.split(".")[1]) {
    const { engine } = this.#host;
    if (name !== this.target) return engine.plugin(method, message);
    this.target = undefined;
    if (this.#moment === "after committing") await engine.plugin(method, message);
    await this.#host.crash(() => engine.requests.splice(0));
    // Docker waits a second before retrying, so weft's catch-up comes first.
    await this.#host.until(() => engine.requests.includes(`GET /networks/${engine.idOf("app")}`));
    return engine.plugin(method, this.#moment === "before" ? message : undefined);
  }

  async #tearDown(method: string, message: object): Promise<void> {
    await this.#call(method, message).catch(assertInterrupted);
  }

  #newId(): string {
    return String(++this.#lastId).padEnd(64, "a");
  }
}

function assertInterrupted(error: unknown): void {
  assert.match(String(error), /weft restarted .*\. Try again/);
}

/** Repeats an interrupted command once, as its error tells the user to. */
function withRetry<T>(command: () => Promise<T>): Promise<T> {
  return command().catch((error: unknown) => {
    assertInterrupted(error);
    return command();
  });
}

async function untilAgreed(host: EngineFixture): Promise<void> {
  const { engine, controller, engines } = host;
  const endpoints = () => controller.sandboxes().flatMap((one) => one.endpoints().map(({ id }) => id));
  await host.until(
    () => controller.networks().some(({ name }) => name === "mine") === (engine.idOf("mine") !== ""),
  );
  await host.until(() => endpoints().join() === [...engine.members.values()].join());
  await host.until(() => host.containers.registry.size === engine.members.size);
  await engines.docker?.sync(); // waits for any sync in progress
  assert.deepEqual((await engines.engines())[0]?.Problems, []);
}

for (const target of [
  "RequestPool",
  "an auxiliary RequestAddress",
  "CreateNetwork",
  "RequestAddress",
  "CreateEndpoint",
  "Join",
  "ProgramExternalConnectivity",
  "EndpointOperInfo",
  "RevokeExternalConnectivity",
  "Leave",
  "DeleteEndpoint",
  "ReleaseAddress",
  "ReleasePool",
  "DeleteNetwork",
])
  for (const moment of moments)
    dockerTest(`recovers from a crash ${moment} ${target}`, async (_docker, host) => {
      const docker = new InterruptedDocker(host, moment, target);
      const addressesInUse = () => host.controller.network("mine").status().pools[0]?.inUse;
      await withRetry(() => docker.createNetwork());
      await untilAgreed(host);
      const before = addressesInUse();
      const stop = await withRetry(() => docker.start());
      await untilAgreed(host);
      await stop();
      await untilAgreed(host);
      assert.equal(addressesInUse(), before);
      await docker.removeNetwork();
      await untilAgreed(host);
      assert.equal(docker.target, undefined, "weft never crashed");
    });
