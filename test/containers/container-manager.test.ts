import assert from "node:assert/strict";
import { suite } from "node:test";
import { containerLabel } from "../../src/api/index.ts";
import { statusOf, summaryView } from "../../src/containers/container-view.ts";
import { parseAddress, WeftError } from "../../src/core/index.ts";
import { type ContainerFixture, containerTest, request, withCommand } from "./container-fixture.ts";

const forever = new AbortController().signal;
const endpointsOf = (fixture: ContainerFixture, name: string) =>
  (fixture.manager.openSandboxes.get(fixture.record(name).id)?.endpoints() ?? [])
    .map(({ networkId }) => fixture.world.controller.network(networkId).name)
    .sort();
const until = async (condition: () => boolean) => {
  for (let turns = 0; turns < 200 && !condition(); turns++) await new Promise(setImmediate);
  assert.ok(condition());
};

suite("container lifecycle", () => {
  containerTest("creates a container, connects it to the default network and starts it", async (fixture) => {
    await fixture.manager.createContainer(withCommand("web"), { start: true });
    const { id } = fixture.record("web");
    assert.equal(statusOf(fixture.record("web")), "running");
    assert.deepEqual(endpointsOf(fixture, "web"), ["bridge"]);
    assert.equal(fixture.commands.only().netnsPath, fixture.manager.openSandboxes.get(id)?.key);
    assert.deepEqual(fixture.events, ["create web", "start web"]);
  });

  containerTest("does not create the sandbox until the container starts", async (fixture) => {
    await fixture.manager.createContainer(withCommand("web"), { start: false });
    assert.equal(statusOf(fixture.record("web")), "created");
    assert.deepEqual(fixture.sandboxNames(), []);
    await fixture.manager.startContainer("web");
    assert.deepEqual(fixture.sandboxNames(), ["web"]);
    await fixture.manager.startContainer("web"); // already running
    assert.equal(fixture.commands.running.size, 1);
  });

  containerTest(
    "a container with no command is connected immediately and cannot be started",
    async (fixture) => {
      await fixture.manager.createContainer(request({ Name: "pod" }), { start: false });
      assert.deepEqual(endpointsOf(fixture, "pod"), ["bridge"]);
      await assert.rejects(fixture.manager.startContainer("pod"), { code: "NO_COMMAND" });
      await fixture.manager.removeContainer("pod", { force: false });
      assert.deepEqual(fixture.sandboxNames(), []);
    },
  );

  containerTest(
    "remove requires at least 4 ID characters, to guard against mistyped names",
    async (fixture) => {
      const { manager } = fixture;
      const { Id } = await manager.createContainer(withCommand("web"), { start: false });
      const digits = Id.slice(0, 3);
      await assert.rejects(manager.removeContainer(digits, { force: true }), {
        code: "CONTAINER_NOT_FOUND",
        message: `container ${digits} not found. To remove container web by ID, use at least 4 characters of the ID`,
      });
      await manager.removeContainer(Id.slice(0, 4), { force: false });
      await manager.createContainer(withCommand("db"), { start: false });
      await manager.removeContainer("db", { force: false });
    },
  );

  containerTest("records the exit code and deletes the sandbox on exit", async (fixture) => {
    await fixture.manager.createContainer(withCommand("job", { Ports: ["8080:80"] }), {
      start: true,
    });
    const { id } = fixture.record("job");
    const status = fixture.manager.wait("job", forever);
    fixture.commands.only().finish(3);
    assert.equal(await status, 3);
    assert.deepEqual(fixture.sandboxNames(), []);
    assert.deepEqual(fixture.record("job").ending?.code, 3);
    assert.equal(await fixture.manager.wait("job", forever), 3);
    // The port is now free for another container.
    await fixture.manager.createContainer(withCommand("next", { Ports: ["8080:80"] }), { start: true });
    assert.equal(fixture.record(id).name, "job");
  });

  containerTest(
    "AutoRemove deletes the container on exit, and wait still returns the exit code",
    async (fixture) => {
      await fixture.manager.createContainer(withCommand("once", { AutoRemove: true }), { start: true });
      const status = fixture.manager.wait("once", forever);
      fixture.commands.only().finish(7);
      assert.equal(await status, 7);
      assert.throws(() => fixture.record("once"), { code: "CONTAINER_NOT_FOUND" });
      assert.equal(fixture.commands.removed.length, 1);
      await fixture.manager.createContainer(withCommand("once"), { start: false }); // its name is free
    },
  );

  containerTest("stop sends the stop signal and prevents restarts", async (fixture) => {
    const config = withCommand("web", { StopSignal: "SIGINT", RestartPolicy: { Name: "always" } });
    await fixture.manager.createContainer(config, { start: true });
    const command = fixture.commands.only();
    await fixture.manager.stopContainer("web", { timeout: undefined });
    assert.deepEqual(command.signals, ["SIGINT"]);
    assert.equal(statusOf(fixture.record("web")), "exited");
    await fixture.manager.stopContainer("web", { timeout: undefined }); // nothing to do
    fixture.clock.wakeAll();
    await new Promise(setImmediate);
    assert.equal(fixture.commands.running.size, 0);
  });

  containerTest("restart reuses the network namespace", async (fixture) => {
    await fixture.manager.createContainer(withCommand("web"), { start: true });
    const { id } = fixture.record("web");
    const before = fixture.manager.openSandboxes.get(id);
    await fixture.manager.restartContainer("web", { timeout: 1 });
    assert.equal(fixture.manager.openSandboxes.get(id), before);
    assert.equal(fixture.commands.running.size, 1);
    assert.equal(statusOf(fixture.record("web")), "running");
  });

  containerTest("restarts a failing container with backoff and counts the restarts", async (fixture) => {
    const config = withCommand("flaky", { RestartPolicy: { Name: "on-failure", MaximumRetryCount: 2 } });
    await fixture.manager.createContainer(config, { start: true });
    for (const restarts of [1, 2]) {
      fixture.commands.only().finish(1);
      await until(() => statusOf(fixture.record("flaky")) === "restarting");
      assert.deepEqual(fixture.sandboxNames(), ["flaky"]); // it keeps its addresses
      fixture.clock.wakeAll();
      await until(() => statusOf(fixture.record("flaky")) === "running");
      assert.equal(fixture.record("flaky").restarts, restarts);
    }
    fixture.commands.only().finish(1);
    await until(() => statusOf(fixture.record("flaky")) === "exited");
    assert.deepEqual(fixture.sandboxNames(), []);
    assert.deepEqual(fixture.clock.sleeps.slice(-2), [100, 200]);
  });

  containerTest("the restart policy retries any start failure and reports the reason", async (fixture) => {
    await fixture.manager.createContainer(withCommand("web", { RestartPolicy: { Name: "always" } }), {
      start: true,
    });
    const reasons = () => fixture.registry.failingRestarts().map(({ error }) => error);
    fixture.commands.only().finish(1);
    await until(() => fixture.clock.sleeps.at(-1) === 100);
    assert.deepEqual(reasons(), []);
    for (const [error, delayMs] of [
      [new WeftError("INVALID_OPTION", "no bind source"), 200],
      [new WeftError("COMMAND_NOT_FOUND", "no executable"), 400],
      [new Error("stale file handle"), 800],
    ] as const) {
      fixture.commands.createError = error;
      fixture.clock.wakeAll();
      await until(() => fixture.clock.sleeps.at(-1) === delayMs);
      assert.deepEqual(reasons(), [`“${error.message}”`]);
    }
    fixture.clock.wakeAll();
    await until(() => statusOf(fixture.record("web")) === "running");
    assert.deepEqual([reasons(), fixture.record("web").restarts], [[], 1]);
  });

  containerTest("stop during restart backoff cancels the restart", async (fixture) => {
    await fixture.manager.createContainer(withCommand("web", { RestartPolicy: { Name: "always" } }), {
      start: true,
    });
    fixture.commands.only().finish(1);
    await until(() => statusOf(fixture.record("web")) === "restarting");
    await fixture.manager.stopContainer("web", { timeout: undefined });
    fixture.clock.wakeAll();
    await new Promise(setImmediate);
    assert.equal(statusOf(fixture.record("web")), "exited");
    assert.equal(fixture.commands.running.size, 0);
  });

  containerTest("kill signals a running container and rejects a stopped one", async (fixture) => {
    await fixture.manager.createContainer(withCommand("web"), { start: true });
    await fixture.manager.killContainer("web", { signal: "SIGHUP" });
    assert.deepEqual(fixture.commands.only().signals, ["SIGHUP"]);
    await fixture.manager.stopContainer("web", { timeout: 0 });
    await assert.rejects(fixture.manager.killContainer("web", { signal: "SIGKILL" }), {
      code: "CONTAINER_NOT_RUNNING",
    });
    await assert.rejects(fixture.manager.killContainer("web", { signal: "SIGNONE" }), {
      code: "INVALID_SIGNAL",
    });
  });

  const alwaysRestart = (name: string) =>
    withCommand(name, { StopSignal: "SIGINT", RestartPolicy: { Name: "always" } });

  containerTest(
    "kill prevents restarts only if it sends SIGKILL or the container's stop signal",
    async (fixture) => {
      await fixture.manager.createContainer(alwaysRestart("web"), { start: true });
      for (const signal of ["SIGKILL", "9", "int"]) {
        await fixture.manager.killContainer("web", { signal });
        if (signal !== "SIGKILL") fixture.commands.only().finish(1);
        await until(() => statusOf(fixture.record("web")) === "exited");
        assert.equal(fixture.record("web").stopped, true);
        await fixture.manager.startContainer("web");
      }
      await fixture.manager.killContainer("web", { signal: "SIGTERM" });
      fixture.commands.only().finish(143);
      await until(() => statusOf(fixture.record("web")) === "restarting");
    },
  );

  containerTest(
    "a container killed with its stop signal stays stopped after a daemon restart",
    async (fixture) => {
      await fixture.manager.createContainer(alwaysRestart("web"), { start: true });
      await fixture.manager.killContainer("web", { signal: "SIGINT" }); // the process is slow to exit
      await fixture.manager.close();
      fixture.commands.only().finish(130);
      await new Promise(setImmediate);
      await fixture.crash();
      assert.equal(statusOf(fixture.record("web")), "exited");
      fixture.clock.wakeAll();
      await new Promise(setImmediate);
      assert.equal(fixture.commands.running.size, 0);
    },
  );

  containerTest("kill during restart backoff cancels the restart", async (fixture) => {
    await fixture.manager.createContainer(alwaysRestart("web"), { start: true });
    const status = fixture.manager.wait("web", forever);
    fixture.commands.only().finish(3);
    await until(() => statusOf(fixture.record("web")) === "restarting");
    await assert.rejects(fixture.manager.killContainer("web", { signal: "SIGHUP" }), {
      code: "CONTAINER_NOT_RUNNING",
    });
    await fixture.manager.killContainer("web", { signal: "SIGKILL" });
    assert.equal(await status, 3);
    assert.deepEqual(fixture.sandboxNames(), []);
    fixture.clock.wakeAll();
    await new Promise(setImmediate);
    assert.equal(fixture.commands.running.size, 0);
    assert.equal(fixture.events.at(-1), "kill web SIGKILL");
  });

  containerTest("kill does not cancel an explicit restart in progress", async (fixture) => {
    await fixture.manager.createContainer(alwaysRestart("web"), { start: true });
    const first = fixture.commands.only();
    first.ignoresSignals = true;
    const restarted = fixture.manager.restartContainer("web", { timeout: 60 });
    await until(() => first.signals.length === 1);
    await fixture.manager.killContainer("web", { signal: "SIGKILL" });
    await restarted;
    assert.equal(statusOf(fixture.record("web")), "running");
    assert.equal(fixture.record("web").stopped, false);
  });

  containerTest("a stop interrupted by daemon shutdown still prevents restarts", async (fixture) => {
    await fixture.manager.createContainer(alwaysRestart("web"), { start: true });
    const command = fixture.commands.only();
    command.ignoresSignals = true;
    const stopped = assert.rejects(fixture.manager.stopContainer("web", { timeout: 600 }), {
      code: "ABORTED",
      message: "the daemon is shutting down",
    });
    await fixture.manager.close();
    await stopped;
    await assert.rejects(fixture.manager.stopContainer("web", { timeout: 600 }), { code: "ABORTED" });
    await fixture.crash();
    assert.deepEqual(command.signals, ["SIGINT"]);
    assert.equal(statusOf(fixture.record("web")), "running");
    command.finish(0);
    await until(() => statusOf(fixture.record("web")) === "exited");
  });

  containerTest("removing a running container requires force", async (fixture) => {
    await fixture.manager.createContainer(withCommand("web"), { start: true });
    await assert.rejects(fixture.manager.removeContainer("web", { force: false }), {
      code: "CONTAINER_RUNNING",
    });
    await fixture.manager.removeContainer("web", { force: true });
    assert.deepEqual(fixture.sandboxNames(), []);
    assert.equal(fixture.commands.running.size, 0);
    assert.deepEqual(fixture.events.slice(-2), ["die web 137", "destroy web"]);
  });
});

suite("a failed create leaves nothing behind", () => {
  const assertNoLeftovers = async (fixture: ContainerFixture) => {
    assert.deepEqual([...fixture.registry.all()], []);
    assert.deepEqual(fixture.sandboxNames(), []);
    assert.equal(fixture.commands.running.size, 0);
    await fixture.manager.createContainer(withCommand("web"), { start: true }); // the name is free
  };

  containerTest("cleans up when the process cannot be created", async (fixture) => {
    fixture.commands.createError = new WeftError("INVALID_COMMAND", "no such command");
    await assert.rejects(fixture.manager.createContainer(withCommand("web"), { start: true }), {
      code: "INVALID_COMMAND",
    });
    await assertNoLeftovers(fixture);
  });

  containerTest("cleans up when the process fails to start after being recorded", async (fixture) => {
    fixture.commands.startError = new WeftError("INVALID_COMMAND", "exec failed");
    await assert.rejects(fixture.manager.createContainer(withCommand("web"), { start: true }), {
      code: "INVALID_COMMAND",
    });
    await assertNoLeftovers(fixture);
  });

  containerTest("cleans up after an invalid or conflicting request", async (fixture) => {
    await fixture.manager.createContainer(withCommand("first", { Ports: ["8080:80"] }), { start: true });
    await fixture.world.controller.createNetwork("bridge", "net", {
      ipam: { subnets: [{ subnet: "10.9.0.0/24" }] },
    });
    const rejected = [
      [withCommand("web", { Networks: [{ Network: "nowhere" }] }), "NETWORK_NOT_FOUND"],
      [withCommand("web", { Ports: ["8080:80"] }), "PORT_IN_USE"],
      [withCommand("web", { Networks: [{ Network: "net", IPv4Address: "10.8.0.2" }] }), "INVALID_OPTION"],
      [withCommand("web", { NetworkMode: "hosts" }), "INVALID_OPTION"],
      [withCommand("web", { NetworkMode: "container:nobody" }), "CONTAINER_NOT_FOUND"],
      [withCommand("web", { NetworkMode: "host", Networks: [{ Network: "net" }] }), "INVALID_OPTION"],
      [withCommand("web", { AutoRemove: true, RestartPolicy: { Name: "always" } }), "INVALID_OPTION"],
      [withCommand("we/b"), "INVALID_NAME"],
      [withCommand("first"), "CONTAINER_EXISTS"],
      [withCommand("First"), "CONTAINER_EXISTS"], // DNS ignores case
    ] as const;
    for (const [config, code] of rejected) {
      const label = JSON.stringify([config.Name, config.Ports, config.NetworkMode, config.Networks]);
      const error = await fixture.manager
        .createContainer(config, { start: true })
        .catch((reason: unknown) => reason);
      assert.ok(error instanceof WeftError, label);
      if (code !== "INVALID_OPTION") assert.equal(error.code, code, label);
    }
    await fixture.manager.removeContainer("first", { force: true });
    await assertNoLeftovers(fixture);
  });

  containerTest("a failed start is recorded with its error", async (fixture) => {
    await fixture.manager.createContainer(withCommand("web"), { start: false });
    fixture.commands.createError = new WeftError("INVALID_COMMAND", "no such command");
    await assert.rejects(fixture.manager.startContainer("web"), /no such command/);
    assert.equal(fixture.record("web").ending?.error, "no such command");
    assert.deepEqual(fixture.sandboxNames(), []);
    await fixture.manager.startContainer("web");
    assert.equal(fixture.record("web").ending, undefined);
  });
});

suite("container network attachments", () => {
  const withNet = async (fixture: ContainerFixture) => {
    await fixture.world.controller.createNetwork("bridge", "back", {});
    await fixture.manager.createContainer(withCommand("web"), { start: true });
  };

  containerTest("connect and disconnect apply immediately and persist across restarts", async (fixture) => {
    await withNet(fixture);
    await fixture.manager.connect("web", { Network: "back", Aliases: ["w"] });
    assert.deepEqual(endpointsOf(fixture, "web"), ["back", "bridge"]);
    await fixture.manager.disconnect("web", "bridge");
    await fixture.manager.restartContainer("web", { timeout: 0 });
    await fixture.manager.stopContainer("web", { timeout: 0 });
    await fixture.manager.startContainer("web");
    assert.deepEqual(endpointsOf(fixture, "web"), ["back"]);
    assert.deepEqual(fixture.record("web").networks, [{ Network: "back", Aliases: ["w"] }]);
  });

  containerTest("rejects connecting twice or disconnecting from an unattached network", async (fixture) => {
    await withNet(fixture);
    await assert.rejects(fixture.manager.connect("web", { Network: "bridge" }), {
      code: "ENDPOINT_EXISTS",
    });
    await assert.rejects(fixture.manager.disconnect("web", "back"), { code: "ENDPOINT_NOT_FOUND" });
    await assert.rejects(fixture.manager.connect("web", { Network: "nowhere" }), {
      code: "NETWORK_NOT_FOUND",
    });
  });

  containerTest("connect restores an endpoint lost when the node left its cluster", async (fixture) => {
    await withNet(fixture);
    await fixture.manager.connect("web", { Network: "back", Aliases: ["w"] });
    for (const endpoint of fixture.world.controller.network("back").endpoints())
      await endpoint.delete({ force: true }); // as ClusterNode.leave() does
    await fixture.manager.connect("web", { Network: "back" });
    assert.deepEqual(endpointsOf(fixture, "web"), ["back", "bridge"]);
    assert.deepEqual(fixture.record("web").networks, [{ Network: "bridge" }, { Network: "back" }]);
  });

  containerTest("can replace a network that was removed while the container was stopped", async (fixture) => {
    const { manager, world } = fixture;
    await withNet(fixture);
    const { id } = await world.controller.createNetwork("bridge", "gone", {});
    for (const name of ["one", "two"])
      await manager.createContainer(withCommand(name, { Networks: [{ Network: id.slice(0, 12) }] }), {
        start: false,
      });
    await world.controller.network(id).delete();
    await assert.rejects(manager.startContainer("one"), {
      code: "NETWORK_NOT_FOUND",
      message: "network gone not found. Recreate it, or run `weft network disconnect gone one`",
    });
    await manager.connect("one", { Network: "back" });
    assert.equal(await manager.disconnect("one", "gone"), "gone");
    await assert.rejects(manager.disconnect("one", "gone"), { code: "NETWORK_NOT_FOUND" });
    await manager.startContainer("one");
    assert.deepEqual(endpointsOf(fixture, "one"), ["back"]);
    await world.controller.createNetwork("bridge", "gone", {});
    await manager.startContainer("two");
    assert.deepEqual(endpointsOf(fixture, "two"), ["gone"]);
  });

  containerTest("container network mode shares the namespace and rejects connect", async (fixture) => {
    await withNet(fixture);
    await fixture.manager.createContainer(withCommand("side", { NetworkMode: "container:web" }), {
      start: true,
    });
    const [first, second] = [...fixture.commands.running.values()];
    assert.equal(second?.netnsPath, first?.netnsPath);
    await assert.rejects(fixture.manager.connect("side", { Network: "back" }), { code: "INVALID_OPTION" });
  });

  containerTest("keeps a stopped container's namespace while it is shared", async (fixture) => {
    await withNet(fixture);
    const { id } = fixture.record("web");
    const before = fixture.manager.openSandboxes.get(id)?.id;
    for (const [name, NetworkMode] of [
      ["side", "container:web"],
      ["third", "container:side"],
    ] as const)
      await fixture.manager.createContainer(withCommand(name, { NetworkMode }), { start: true });
    await fixture.manager.stopContainer("web", { timeout: 0 });
    await fixture.manager.restartContainer("side", { timeout: 0 });
    await fixture.crash();
    await fixture.manager.stopContainer("side", { timeout: 0 });
    await fixture.manager.connect("web", { Network: "back" });
    await assert.rejects(fixture.manager.removeContainer("web", { force: false }), {
      code: "CONTAINER_RUNNING",
      message:
        "cannot remove container web: container third shares its network namespace. Stop that container first, or use --force",
    });
    await fixture.manager.startContainer("web");
    assert.equal(fixture.manager.openSandboxes.get(id)?.id, before);
    assert.deepEqual(endpointsOf(fixture, "web"), ["back", "bridge"]);
    assert.equal(new Set([...fixture.commands.running.values()].map(({ netnsPath }) => netnsPath)).size, 1);

    await fixture.manager.stopContainer("web", { timeout: 0 });
    await fixture.manager.stopContainer("third", { timeout: 0 });
    await until(() => fixture.sandboxNames().length === 0);
    await assert.rejects(fixture.manager.startContainer("side"), { code: "CONTAINER_NOT_RUNNING" });
  });

  containerTest("cannot remove a container while another starts in its namespace", async (fixture) => {
    const { commands, manager } = fixture;
    await manager.createContainer(request({ Name: "pod" }), { start: false });
    const create = commands.create.bind(commands);
    commands.create = async (init) => {
      await assert.rejects(manager.removeContainer("pod", { force: false }), { code: "CONTAINER_RUNNING" });
      return create(init);
    };
    await manager.createContainer(withCommand("web", { NetworkMode: "container:pod" }), { start: true });
  });

  containerTest(
    "namespace sharing does not carry over to a new container with the same name",
    async (fixture) => {
      await withNet(fixture);
      await fixture.manager.createContainer(withCommand("side", { NetworkMode: "container:web" }), {
        start: true,
      });
      await fixture.manager.removeContainer("web", { force: true });
      await fixture.manager.createContainer(withCommand("web", {}), { start: true });
      await fixture.crash();
      await fixture.manager.stopContainer("web", { timeout: 0 });
      await fixture.manager.removeContainer("web", { force: false });
    },
  );

  containerTest("force-removing a container deletes its namespace even if shared", async (fixture) => {
    await withNet(fixture);
    await fixture.manager.createContainer(withCommand("side", { NetworkMode: "container:web" }), {
      start: true,
    });
    const { id } = fixture.record("side");
    assert.equal(fixture.manager.openSandboxes.hasNamespace(id), true);
    await fixture.manager.removeContainer("web", { force: true });
    assert.deepEqual(fixture.sandboxNames(), []);
    assert.equal(fixture.manager.openSandboxes.hasNamespace(id), false);
    await fixture.crash();
    assert.equal(fixture.manager.openSandboxes.hasNamespace(id), false);
    assert.deepEqual(fixture.errors, []);
  });
});

suite("an attaching client", () => {
  containerTest("can attach to a created container, start it and receive its exit code", async (fixture) => {
    await fixture.manager.createContainer(withCommand("shell", { AutoRemove: true }), { start: false });
    await fixture.manager.attach("shell");
    await fixture.manager.attach("shell"); // attach is idempotent
    const command = fixture.commands.only();
    assert.equal(statusOf(fixture.record("shell")), "created");
    const status = fixture.manager.run("shell", forever);
    await until(() => statusOf(fixture.record("shell")) === "running");
    assert.equal(fixture.commands.only(), command);
    command.finish(5);
    assert.equal(await status, 5);
    assert.deepEqual(fixture.sandboxNames(), []);
  });

  containerTest("is disconnected if the start is refused", async (fixture) => {
    await fixture.manager.createContainer(withCommand("shell"), { start: false });
    await fixture.manager.attach("shell");
    fixture.refusal = new Error("a second copy");
    await assert.rejects(fixture.manager.run("shell", forever), fixture.refusal);
    assert.deepEqual([fixture.commands.running.size, fixture.sandboxNames()], [0, []]);
  });

  containerTest("receives the first exit code even if the container restarts", async (fixture) => {
    await fixture.manager.createContainer(withCommand("web", { RestartPolicy: { Name: "always" } }), {
      start: false,
    });
    const status = fixture.manager.run("web", forever);
    await until(() => fixture.commands.running.size === 1);
    await until(() => statusOf(fixture.record("web")) === "running");
    fixture.commands.only().finish(2);
    assert.equal(await status, 2);
    assert.equal(statusOf(fixture.record("web")), "restarting");
  });

  containerTest("leaks no sandbox by attaching to a container that is never started", async (fixture) => {
    await fixture.manager.createContainer(withCommand("shell"), { start: false });
    await fixture.manager.attach("shell");
    assert.deepEqual(fixture.sandboxNames(), ["shell"]);
    fixture.clock.wakeAll();
    await until(() => fixture.sandboxNames().length === 0);
    assert.equal(fixture.commands.running.size, 0);
    await fixture.manager.startContainer("shell");
  });

  containerTest("cannot attach to a container that has exited or is in restart backoff", async (fixture) => {
    await fixture.manager.createContainer(withCommand("job"), { start: true });
    const ended = fixture.manager.wait("job", forever);
    fixture.commands.only().finish(1);
    await ended;
    const rejected = { code: "CONTAINER_NOT_RUNNING", message: "container job is not running" };
    await assert.rejects(fixture.manager.attach("job"), rejected);
    assert.deepEqual(fixture.sandboxNames(), [], "attach must not reallocate an address");

    await fixture.manager.createContainer(withCommand("web", { RestartPolicy: { Name: "always" } }), {
      start: true,
    });
    fixture.commands.only().finish(1);
    await until(() => statusOf(fixture.record("web")) === "restarting");
    const restarting = "container web is restarting, wait until it is running";
    await assert.rejects(fixture.manager.attach("web"), {
      code: "CONTAINER_NOT_RUNNING",
      message: restarting,
    });
    fixture.clock.wakeAll();
    await until(() => statusOf(fixture.record("web")) === "running");
  });

  containerTest("cannot start a running container", async (fixture) => {
    await fixture.manager.createContainer(withCommand("shell"), { start: true });
    await assert.rejects(fixture.manager.run("shell", forever), { code: "CONTAINER_RUNNING" });
  });
});

suite("daemon crash recovery", () => {
  containerTest("recovers running containers and detects when they exit", async (fixture) => {
    await fixture.manager.createContainer(withCommand("web"), { start: true });
    await fixture.crash();
    assert.equal(statusOf(fixture.record("web")), "running");
    assert.deepEqual(endpointsOf(fixture, "web"), ["bridge"]);
    fixture.commands.only().finish(4);
    assert.equal(await fixture.manager.wait("web", forever), 4);
  });

  containerTest("reports an unknown exit code if a container exited during the outage", async (fixture) => {
    await fixture.manager.createContainer(withCommand("web"), { start: true });
    await fixture.manager.close();
    fixture.commands.only().finish(0);
    await new Promise(setImmediate);
    await fixture.crash();
    assert.equal(statusOf(fixture.record("web")), "exited");
    assert.equal(fixture.record("web").ending?.code, null);
    assert.deepEqual(fixture.sandboxNames(), []);
  });

  containerTest("restarts containers according to their restart policies", async (fixture) => {
    await fixture.manager.createContainer(withCommand("web", { RestartPolicy: { Name: "always" } }), {
      start: true,
    });
    await fixture.manager.close();
    fixture.commands.only().finish(0);
    await new Promise(setImmediate);
    await fixture.crash();
    fixture.clock.wakeAll();
    await until(() => statusOf(fixture.record("web")) === "running");
  });

  containerTest("restarts a container that shares the namespace of an exited container", async (fixture) => {
    await fixture.manager.createContainer(withCommand("web"), { start: true });
    const config = withCommand("side", { NetworkMode: "container:web", RestartPolicy: { Name: "always" } });
    await fixture.manager.createContainer(config, { start: true });
    await fixture.manager.close();
    for (const command of fixture.commands.running.values()) command.finish(0);
    await new Promise(setImmediate);
    await fixture.crash();
    fixture.clock.wakeAll();
    await until(() => statusOf(fixture.record("side")) === "running");
    assert.equal(statusOf(fixture.record("web")), "exited");
    const { id } = fixture.record("web");
    assert.equal(fixture.commands.only().netnsPath, fixture.manager.openSandboxes.get(id)?.key);
  });

  containerTest("removes the orphaned sandbox of an interrupted create", async (fixture) => {
    // Simulate a crash after the sandbox is created but before the container record is written.
    await fixture.world.controller.createSandbox("web", {});
    await fixture.crash();
    assert.deepEqual(fixture.sandboxNames(), []);
    await fixture.manager.createContainer(withCommand("web"), { start: true });
  });

  containerTest("removes the endpoint of an interrupted connect", async (fixture) => {
    await fixture.world.controller.createNetwork("bridge", "back", {});
    await fixture.manager.createContainer(withCommand("web"), { start: true });
    const { id } = fixture.record("web");
    await fixture.manager.openSandboxes.get(id)?.connect(fixture.world.controller.network("back"));
    await fixture.crash();
    assert.deepEqual(endpointsOf(fixture, "web"), ["bridge"]);
  });

  containerTest("deletes the endpoint left behind by an interrupted disconnect", async (fixture) => {
    const back = await fixture.world.controller.createNetwork("bridge", "back", {});
    await fixture.manager.createContainer(withCommand("web"), { start: true });
    const { id } = fixture.record("web");
    const endpoint = await fixture.manager.openSandboxes.get(id)?.connect(back);
    await endpoint?.leave();
    await fixture.crash();
    const { controller } = fixture.world;
    await controller.network("back").delete(); // no endpoints left
    await fixture.manager.removeContainer("web", { force: true });
    await controller.idle();
    assert.deepEqual(fixture.errors, []);
  });
});

const rejectionOf = async (work: Promise<unknown>) =>
  (await work.then(() => assert.fail("expected the call to be rejected"), String)).replace(
    /^WeftError: /,
    "",
  );

containerTest("host network mode rejects connect and disconnect", async ({ manager, registry }) => {
  await manager.createContainer(withCommand("web", { NetworkMode: "host" }), { start: true });
  const before = registry.find("web");
  assert.equal(
    await rejectionOf(manager.disconnect("web", "host")),
    "cannot disconnect container from host network - container was created in host network mode",
  );
  assert.equal(
    await rejectionOf(manager.connect("web", { Network: "bridge" })),
    "container sharing network namespace with another container or host cannot be connected to any other network",
  );
  assert.equal(
    await rejectionOf(manager.connect("web", { Network: "host" })),
    "endpoint with name web already exists in network host",
  );
  assert.equal(
    await rejectionOf(manager.disconnect("web", "bridge")),
    "container web is not connected to network bridge",
  );
  assert.deepEqual(registry.find("web"), before);
});

containerTest(
  "rejects connecting to the host network, or connecting a container that shares a namespace",
  async (fixture) => {
    const { manager, registry } = fixture;
    await manager.createContainer(withCommand("web"), { start: true });
    await manager.createContainer(withCommand("beside", { NetworkMode: "container:web" }), { start: true });
    const before = [registry.find("web"), registry.find("beside")];
    assert.equal(
      await rejectionOf(manager.connect("web", { Network: "host" })),
      "cannot connect container to host network - container must be created in host network mode",
    );
    assert.equal(
      await rejectionOf(manager.disconnect("web", "host")),
      "container web is not connected to network host",
    );
    assert.equal(
      await rejectionOf(manager.connect("web", { Network: "none" })),
      "container cannot be connected to multiple networks with one of the networks in private (none) mode",
    );
    assert.equal(
      await rejectionOf(manager.connect("beside", { Network: "bridge" })),
      "container sharing network namespace with another container or host cannot be connected to any other network",
    );
    assert.equal(
      await rejectionOf(manager.disconnect("beside", "bridge")),
      "container beside is not connected to network bridge",
    );
    assert.deepEqual([registry.find("web"), registry.find("beside")], before);
  },
);

containerTest("updates a container's name, image and ports as reported by Docker", async (fixture) => {
  const { manager } = fixture;
  const attached = { Name: "docker-1f", Netns: "/run/netns/1f", Labels: { [containerLabel]: "1f" } };
  const { Id } = await manager.createContainer(request(attached), { start: false });
  const engineBindings = [
    { protocol: "tcp", port: 80, hostAddress: parseAddress("0.0.0.0"), hostPort: 8080 },
  ] as const;
  await manager.describe(Id, { name: "web", engine: { engineImage: "nginx", engineBindings } });
  await manager.describe(Id, {});
  const record = fixture.record("web");
  const { Image, Ports } = summaryView(
    { record, model: manager.openSandboxes.get(record.id), hasNamespace: true, networkName: String },
    0,
  );
  assert.deepEqual([Image, Ports], ["nginx", "0.0.0.0:8080->80/tcp"]);
  assert.match(fixture.events.join(), /^create docker-1f,rename web[^,]*$/);
});
