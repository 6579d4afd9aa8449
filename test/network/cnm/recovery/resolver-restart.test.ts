import assert from "node:assert/strict";
import { test } from "node:test";
import type { Kernel } from "../../../../src/linux/kernel/index.ts";
import { type World, withFakeHost } from "../world.ts";

async function populate({ controller }: World): Promise<void> {
  const network = await controller.createNetwork("bridge", "front");
  await network.expose();
  for (const name of ["web", "db"]) await controller.createSandbox(name, { endpoints: [{ network }] });
}

function resolverParts({ resources }: World): readonly string[] {
  return resources.all.filter(({ type }) => type.startsWith("dns-")).map(({ type, id }) => `${type} ${id}`);
}

test("no DNS listener is open while names or settings are missing, at shutdown or startup", () =>
  withFakeHost(async (world) => {
    await populate(world);
    const incomplete: string[] = [];
    world.resources.onAcquire = world.resources.onRelease = ({ type }) => {
      const isListening = resolverParts(world).some((part) => part.startsWith("dns-listener"));
      if (isListening && type.startsWith("dns-") && type !== "dns-listener") incomplete.push(type);
    };
    await world.restart();
    assert.deepEqual(incomplete, []);
  }));

test("serves DNS before it reads the host at startup", async () => {
  let onRead = () => {};
  const kernel = (inner: Kernel): Kernel => ({
    read: (query) => {
      onRead();
      return inner.read(query);
    },
    apply: (operations) => inner.apply(operations),
    run: (effects) => inner.run(effects),
    close: () => inner.close(),
  });
  await withFakeHost(
    async (world) => {
      await populate(world);
      await world.settle();
      const expected = resolverParts(world).toSorted();
      const seen: (readonly string[])[] = [];
      onRead = () => void seen.push(resolverParts(world).toSorted());
      await world.kill();
      assert.deepEqual(seen[0], expected);
    },
    { kernel },
  );
});
