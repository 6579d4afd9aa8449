import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { HostServices } from "../../src/services/index.ts";
import type { ReadImage } from "../../src/services/pin-image.ts";
import { ServiceFixture } from "../cluster/simulation/service-fixture.ts";
import { temporaryDir } from "../core/store/temporary-dir.ts";

/** A simulated cluster of a manager and two workers, with the manager's API. `readImage` stands for the registry. */
export async function threeHosts(t: TestContext, readImage: ReadImage = async () => undefined) {
  const fixture = await ServiceFixture.create(3);
  const { node, policies } = fixture.host(1);
  const digestOf = async () => `sha256:${"5d".repeat(32)}`;
  const services = new HostServices(node, fixture.manager.clock, digestOf, policies, readImage);
  const run = async <T>(work: Promise<T>) => {
    const result = await fixture.cluster.during(work);
    await fixture.pass(6);
    return result;
  };
  return {
    fixture,
    services,
    run,
    /** Gives a host a volume that holds a file, and returns its directory. */
    addVolume(number: number, { Name = "data", Options = {} } = {}) {
      const Mountpoint = temporaryDir(t);
      writeFileSync(join(Mountpoint, "rows"), "");
      const { volumes } = fixture.host(number).containers;
      volumes.set(Name, { Name, Labels: {}, Options, Engine: "weft", Driver: "local", Mountpoint });
      return Mountpoint;
    },
    /** Updates the service `db`. */
    async update(fields: object) {
      const { Spec, Version } = await services.service("db");
      return run(services.updateService("db", { ...Spec, ...fields }, Version));
    },
    /** Formats each copy of a volume as `NODE STATUS BOUND_TO`. */
    list: async () =>
      (await fixture.cluster.during(services.clusterVolumes({}))).flatMap(({ Node, Items }) =>
        Items.map(({ Status, BoundTo }) => `${Node} ${Status} ${BoundTo}`),
      ),
  };
}
