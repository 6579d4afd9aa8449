// Deploys Compose files from a laptop's directory, next to a server's directory and containers.

import assert from "node:assert/strict";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { Readable } from "node:stream";
import { type TestContext, test } from "node:test";
import { StackSpec } from "../../../src/api/index.ts";
import { readComposeFiles } from "../../../src/cli/compose/index.ts";
import { type ClusterNode, nodeTable } from "../../../src/cluster/index.ts";
import type { ContainerMounts } from "../../../src/containers/index.ts";
import { composeProjectLabel, composeServiceLabel, taskLabel } from "../../../src/core/index.ts";
import { mountedData } from "../../../src/services/agent/mounted-data.ts";
import { contentAt } from "../../../src/services/agent/task-storage.ts";
import { resolveMounts, withMountQuestions } from "../../../src/services/manager/relative-mounts.ts";
import { StackProblems } from "../../../src/services/manager/stack-problems.ts";
import type { SurveyItem } from "../../../src/services/model/protocol.ts";
import { surveyFor } from "../../../src/services/survey-storage.ts";
import { temporaryDir } from "../../core/store/temporary-dir.ts";
import { type ServiceWorld, worldOf } from "./service-world.ts";
import { nodeAt } from "./stateful-world.ts";

/** The volume or config of ./data. */
const volume = "app_data-3a6eb079";

/** Two nodes. The first is the server, which has all files, volumes and containers. */
class Site {
  readonly volumes = new Map<string, "empty" | "data">();
  /** When the volumes were imported. Unset if their sources have not changed since. */
  importedAt: number | undefined;
  readonly silent = new Set<number>();
  readonly world: ServiceWorld;
  readonly root: string;
  containers: ContainerMounts[] = [];
  readonly #report = mountedData(async () => this.containers);

  constructor(world: ServiceWorld, root: string) {
    this.world = world;
    this.root = root;
    for (const name of ["laptop", "server"]) mkdirSync(join(root, name));
  }

  /** Returns how the service `db` gets /data. Throws the deploy's problems. */
  async deploy(from: "laptop" | "server", mounts: string, AbandonData = false, keys = ""): Promise<string> {
    const { services, store } = this.world;
    const file = `{ services: { db: { image: db, network_mode: none, volumes: [${mounts}], ${keys} } }, volumes: { named: {} } }`;
    const environment = { cwd: () => join(this.root, from), env: {}, stdin: Readable.from([file]) };
    const { spec, errors } = await readComposeFiles(
      "app",
      { composeFile: ["-"] },
      { ...environment, isRemote: from === "laptop" },
    );
    assert.deepEqual(errors, []);
    const request = StackSpec.parse({ ...spec, AbandonData });
    const node = { manager: { store } } as unknown as ClusterNode; // all that the question depends on
    const { sources, mounted } = withMountQuestions(
      store,
      "app",
      request,
      surveyFor(node, request.Services, "app"),
    );
    const responses = await this.#ask(async () => [
      ...(await this.#survey(sources)),
      ...(mounted ? await this.#report(mounted) : []).map((data) => ({ ...data, Kind: "mounted" as const })),
    ]);
    const problems = new StackProblems();
    const resolved = resolveMounts({ reader: store, stack: "app", responses }, request, problems);
    await services.deploy(
      {
        name: "app",
        networks: [],
        prune: false,
        origin: nodeAt(this.world, 1),
        services: resolved.Services,
        configs: resolved.Configs,
        problems,
      },
      {
        images: new Map(),
        mayLackImages: true,
        responses,
        abandonsData: AbandonData,
        substitutes: resolved.substitutes,
      },
    );
    await this.world.run(10_000);
    const { Container, Configs } = services.find("app_db").spec;
    const [mount] = Container.Command.Mounts;
    return [...Configs.map(() => "upload"), ...(mount ? [`${mount.Type} ${mount.Source}`] : [])].join();
  }

  #ask<Item>(server: () => Promise<readonly Item[]>) {
    return Promise.all(
      this.world.nodes.map(async ({ id: node, hostname }, at) => {
        const failure = this.silent.has(at + 1) ? "it is down" : undefined;
        return { node, hostname, failure, items: at === 0 && !failure ? await server() : [] };
      }),
    );
  }

  async #survey(sources: readonly string[]): Promise<readonly SurveyItem[]> {
    const items: SurveyItem[] = [];
    for (const Source of sources) {
      const Content = Source.startsWith("/") ? await contentAt(Source) : this.volumes.get(Source);
      if (Content !== undefined)
        items.push({
          Kind: "storage",
          Source,
          Backing: Content === "file" ? "disposable" : Source.startsWith("/") ? "directory" : "local",
          IsEmpty: Content === "empty",
          Created: this.importedAt,
          Writers: [],
        });
    }
    return items;
  }
}

type Step = (site: Site) => unknown;

const file =
  (path: string, content = "x"): Step =>
  ({ root }) => {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), content);
  };
const remove =
  (path: string): Step =>
  ({ root }) =>
    rmSync(join(root, path), { recursive: true });
const importedAt =
  (time: number): Step =>
  (site) =>
    Object.assign(site, { importedAt: time });
const hostDirectory =
  (path: string, keys = ""): Step =>
  (site) =>
    site.deploy("laptop", `"${join(site.root, path)}:/data"`, false, keys);
const own = { [composeProjectLabel]: "app", [composeServiceLabel]: "db" };
const container =
  (
    fields: Partial<ContainerMounts> = {},
    source = "server/data",
    mount: Partial<ContainerMounts["mounts"][number]> = {},
  ): Step =>
  (site) => {
    const mounts = [{ source: join(site.root, source), target: "/data", isReadOnly: false, ...mount }];
    site.containers.push({ name: "old", engine: "docker", isRunning: false, labels: own, mounts, ...fields });
  };
const deploy =
  (mounts = "./data:/data", from: "laptop" | "server" = "laptop"): Step =>
  (site) =>
    site.deploy(from, mounts);
const imported =
  (name = volume, content: "empty" | "data" = "data"): Step =>
  ({ volumes }) =>
    volumes.set(name, content);
const drained =
  (number: number): Step =>
  ({ world, silent }) => {
    silent.add(number);
    const node = nodeAt(world, number);
    return world.store.transact((transaction) =>
      nodeTable.put(transaction, node.id, { ...node, availability: "drain" }),
    );
  };
const fromServer = deploy("./data:/data", "server");
const database = file("server/data/PG_VERSION");
const running = container({ isRunning: true });
const composeDown: Step = (site) => site.containers.splice(0);
const dryRun: Step = (site) => assert.rejects(site.deploy("laptop", "./data:/data"));
const removeService: Step = async ({ world }) => {
  await world.services.remove("app_db");
  await world.run(10_000);
};
const anonymous = container({}, "server/data", { volume: "0123" });

const isVolume = new RegExp(`^volume ${volume}$`);
const isUpload = /^upload$/;
const importIt = (name = volume) => `tar -C \\S+/server/data -c \\. \\| weft volume import ${name} -$`;
const hasData = new RegExp(
  `container old has data for ./data in \\S+/server/data on host1.*host1: ${importIt()}`,
);

/** The last step of each case is the deploy under test. */
const cases: Readonly<Record<string, readonly [RegExp, ...Step[]]>> = {
  "a missing directory": [isVolume, deploy()],
  "a directory with a placeholder": [isVolume, file("laptop/data/.gitkeep"), deploy()],
  "configuration files": [isUpload, file("laptop/data/app.conf"), deploy()],
  "a local database": [
    /cannot upload \.\/data .*PG_VERSION.*weft volume create/,
    file("laptop/data/PG_VERSION"),
    deploy(),
  ],
  "a local database, starting empty": [
    isVolume,
    file("laptop/data/PG_VERSION"),
    imported(volume, "empty"),
    deploy(),
  ],

  "a volume, once the laptop has files": [isVolume, deploy(), file("laptop/data/seed"), deploy()],
  "a volume, once the laptop has a database": [isVolume, deploy(), file("laptop/data/PG_VERSION"), deploy()],
  "a volume, deployed from the server": [isVolume, deploy(), database, fromServer],
  "a volume, after its service was removed": [
    isVolume,
    deploy(),
    removeService,
    file("laptop/data/seed"),
    deploy(),
  ],
  "a volume, once the mount is read-only": [
    isVolume,
    deploy(),
    imported(),
    file("laptop/data/seed"),
    deploy("./data:/data:ro"),
  ],
  "a volume with data whose path changes": [
    /would leave behind volume/,
    deploy(),
    imported(),
    deploy("./new:/data"),
  ],
  "an upload, once a node claims the volume": [
    isUpload,
    file("laptop/data/app.conf"),
    deploy(),
    imported(),
    deploy(),
  ],

  "a volume, once the path is a file": [isUpload, deploy(), file("laptop/data"), deploy()],
  "an upload that is missing from this checkout": [
    /missing or empty on this machine.*weft volume create/,
    file("laptop/data/app.conf"),
    deploy(),
    remove("laptop/data"),
    deploy(),
  ],
  "an upload that is replaced with a volume": [
    isVolume,
    file("laptop/data/app.conf"),
    deploy(),
    remove("laptop/data"),
    imported(volume, "empty"),
    deploy(),
  ],

  "a stopped container's data": [hasData, database, container(), deploy()],
  "a running container's data": [
    new RegExp(`host1: docker stop old && ${importIt()}`),
    database,
    running,
    deploy(),
  ],
  "data that two containers share": [
    /docker stop old other &&/,
    database,
    running,
    container({ name: "other", isRunning: true, labels: {} }),
    deploy(),
  ],
  "the data of a container without labels": [hasData, database, container({ labels: {} }), deploy()],
  "data behind a trailing slash": [
    hasData,
    database,
    container({}, "server/data", { target: "/data/" }),
    deploy(),
  ],
  "data that is too large to compare": [
    hasData,
    file("server/data/big", "x".repeat(600_000)),
    container(),
    deploy(),
  ],
  "data, and a local database": [hasData, database, container(), file("laptop/data/PG_VERSION"), deploy()],
  "data, after docker compose down": [hasData, database, running, dryRun, composeDown, deploy()],
  "data that has been deleted since": [
    isVolume,
    database,
    running,
    dryRun,
    composeDown,
    remove("server/data"),
    deploy(),
  ],
  "data, from another checkout on the server": [
    /has data for \.\/data in \S+\/old\/data/,
    file("old/data/PG_VERSION"),
    container({}, "old/data"),
    fromServer,
  ],
  "data, from its own directory": [/^bind \S+\/server\/data$/, database, container(), fromServer],
  "another project's data, from the server": [
    /^bind /,
    file("other/data/PG_VERSION"),
    container({ labels: {} }, "other/data"),
    fromServer,
  ],
  "data, once imported": [isVolume, database, container(), imported(), importedAt(9e12), deploy()],
  "data that has changed since its import": [
    /has changed since the import.*weft volume rm /,
    database,
    running,
    dryRun,
    composeDown,
    imported(),
    importedAt(1),
    deploy(),
  ],
  "another project's data that has changed since its import": [
    /has changed since the import/,
    database,
    container({ labels: {} }),
    imported(),
    importedAt(1),
    deploy(),
  ],
  "an import, next to an unrelated project": [
    isVolume,
    database,
    container({ labels: {}, isRunning: true }),
    imported(),
    importedAt(1),
    deploy(),
  ],
  "data that has changed after going back to Compose": [
    /earlier deploy has written to it.*--abandon-data.*weft volume rm --release/,
    database,
    container(),
    imported(),
    deploy(),
    removeService,
    importedAt(1),
    deploy(),
  ],
  "data that was imported long ago, under a new path": [
    /would leave behind volume/,
    database,
    container(),
    imported(),
    deploy(),
    deploy("./new:/data"),
  ],
  "data that was imported too early": [
    /old is still using .*weft volume rm .*docker stop old/,
    database,
    running,
    imported(),
    deploy(),
  ],
  "data, starting empty": [isVolume, database, running, imported(volume, "empty"), deploy()],
  "data, abandoned": [isVolume, database, container(), (site) => site.deploy("laptop", "./data:/data", true)],
  "a container with an empty directory": [isVolume, file("server/data/.gitkeep"), container(), deploy()],
  "a container with another target": [
    isVolume,
    database,
    container({ labels: {} }, "server/data", { target: "/mnt" }),
    deploy(),
  ],
  "another stack's task": [isVolume, database, container({ labels: { [taskLabel]: "1" } }), deploy()],
  "another project next to the stack's own": [
    hasData,
    file("other/db/PG_VERSION"),
    container({ name: "other", labels: {} }, "other/db"),
    database,
    container(),
    deploy(),
  ],
  "a node that doesn't respond": [
    /cannot check whether node host2 .*weft node drain host2/,
    ({ silent }) => silent.add(2),
    deploy(),
  ],
  "a drained node that doesn't respond": [isVolume, drained(2), deploy()],
  "a redeploy while a node doesn't respond": [isVolume, deploy(), ({ silent }) => silent.add(2), deploy()],

  "the same files as the container's": [
    isUpload,
    file("laptop/data/a/b"),
    file("laptop/data/.DS_Store"),
    file("server/data/a/b"),
    container(),
    deploy(),
  ],
  "fewer files than the container's": [
    /files that your copy lacks, such as b\./,
    file("laptop/data/a"),
    file("server/data/a"),
    file("server/data/b"),
    container(),
    deploy(),
  ],
  "other content than the container's": [
    /different content.*add :ro/,
    file("laptop/data/a"),
    file("server/data/a", "y"),
    container(),
    deploy(),
  ],
  "a file that the container has changed": [
    /different content.*copy it to \.\/data/,
    file("laptop/data"),
    file("server/data", "y"),
    container(),
    deploy(),
  ],
  "other content than the container's, with :ro": [
    isUpload,
    file("laptop/data/a"),
    file("server/data/a", "y"),
    container(),
    deploy("./data:/data:ro"),
  ],
  "a placeholder for the container's files, with :ro": [
    new RegExp(`your copy lacks, such as photo.*${importIt()}`),
    file("laptop/data/.gitkeep"),
    file("server/data/photo"),
    container({}, "server/data", { isReadOnly: true }),
    deploy("./data:/data:ro"),
  ],
  "another project's files and a silent node, with :ro": [
    isUpload,
    file("laptop/data/a"),
    database,
    container({ labels: {} }),
    ({ silent }) => silent.add(2),
    deploy("./data:/data:ro"),
  ],
  "an upload that has changed since the move": [
    isUpload,
    file("laptop/data/a"),
    file("server/data/a"),
    container(),
    deploy(),
    file("laptop/data/a", "y"),
    deploy(),
  ],

  "an earlier deploy's data": [
    new RegExp(`an earlier deploy has data.*run weft service scale app_db=0, and then .*${importIt()}`),
    database,
    fromServer,
    deploy(),
  ],
  "an earlier deploy's data, and local files": [
    /earlier deploy has different content/,
    database,
    fromServer,
    file("laptop/data/a"),
    deploy(),
  ],
  "a removed deploy's data": [
    new RegExp(`earlier deploy has data.*host1: ${importIt()}`),
    database,
    fromServer,
    removeService,
    deploy(),
  ],
  "an earlier deploy's data, imported too early": [
    /earlier deploy is still using/,
    database,
    fromServer,
    imported(),
    deploy(),
  ],
  "a removed deploy's data, once imported": [
    isVolume,
    database,
    fromServer,
    removeService,
    imported(),
    deploy(),
  ],
  "an earlier deploy's data on a drained node": [
    /would leave behind directory/,
    database,
    fromServer,
    drained(1),
    deploy(),
  ],

  "the project's anonymous volume": [
    new RegExp(importIt("app_db.anonymous.data")),
    database,
    anonymous,
    deploy("/data"),
  ],
  "the project's anonymous volume, once imported": [
    /^volume $/,
    database,
    anonymous,
    imported("app_db.anonymous.data"),
    deploy("/data"),
  ],
  "the volume that the project's image declares": [
    /mount a named volume at \/data.*--abandon-data/,
    database,
    anonymous,
    deploy(""),
  ],
  "a directory that only the server's override file mounts": [
    /add the server's override file, or a mount for \/data/,
    database,
    container(),
    deploy(""),
  ],
  "the project's host directory that doesn't pin, on any node": [
    /could start on host2/,
    database,
    container(),
    hostDirectory("server/data"),
  ],
  "the project's read-only host directory, on any node": [
    /could start on host2\. Add the constraint node\.hostname==host1$/,
    database,
    container({}, "server/data", { isReadOnly: true }),
    hostDirectory("server/data"),
  ],
  "the project's host directory, on its node": [
    /^bind /,
    database,
    container(),
    hostDirectory("server/data", "deploy: { placement: { constraints: [node.hostname==host1] } }"),
  ],
  "an empty directory in place of the project's": [
    /mounts \S+\/new, which is empty/,
    database,
    container(),
    hostDirectory("server/new"),
  ],
  "the volume of a project whose name has other punctuation": [
    new RegExp(importIt("app_named")),
    database,
    container({ labels: { ...own, [composeProjectLabel]: "a-pp" } }, "server/data", { volume: "a-pp_named" }),
    deploy("named:/data"),
  ],
  "a named volume in place of the project's directory": [
    new RegExp(importIt("app_named")),
    database,
    container(),
    deploy("named:/data"),
  ],
  "the project's named volume": [
    /^volume app_named$/,
    database,
    container({ isRunning: true }, "server/data", { volume: "app_named" }),
    imported("app_named"),
    deploy("named:/data"),
  ],
  "another project's volume": [
    /^volume app_named$/,
    database,
    container({ labels: { ...own, [composeProjectLabel]: "prod" } }, "server/data", { volume: "prod_named" }),
    deploy("named:/data"),
  ],
};

async function outcomeOf(t: TestContext, steps: readonly Step[]): Promise<string> {
  const site = new Site(await worldOf(2), temporaryDir(t));
  for (const step of steps.slice(0, -1)) await step(site);
  return Promise.resolve(steps.at(-1)?.(site)).then(String, String);
}

for (const [name, [outcome, ...steps]] of Object.entries(cases))
  test(`deploying with ${name}`, async (t) => assert.match(await outcomeOf(t, steps), outcome));
