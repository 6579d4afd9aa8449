// Commands that would corrupt or abandon a running PostgreSQL's data if weft accepted them.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ExampleUser } from "../example-stacks.ts";
import type { TestNode } from "../test-cluster.ts";

const dataPath = "/var/lib/postgresql/data";

export interface RunningDatabase {
  readonly user: ExampleUser;
  readonly image: string;
  /** The volume name or host path of the data. */
  readonly source: string;
  /** Runs a command line of the engine that runs tasks on the database's node. */
  readonly engine: (args: string) => Promise<string>;
  readonly isBuiltIn: boolean;
  readonly node: TestNode;
}

/** Checks that each mistake is refused while the service `app_db` is running. */
export async function refusesMistakes({
  user,
  image,
  source,
  engine,
  isBuiltIn,
  node,
}: RunningDatabase): Promise<void> {
  const weft = (line: string) => user.weft(line.split(" "));
  const deploy = (stack: string, services: object, volumes = {}, flags = "") => {
    writeFileSync(join(user.dir, "mistake.yaml"), JSON.stringify({ services, volumes }));
    return weft(`stack deploy -q --with-registry-auth ${flags}-c mistake.yaml ${stack}`);
  };
  const isVolume = !source.startsWith("/");
  const db = { image, volumes: [`${isVolume ? "data" : source}:${dataPath}`] };
  const data = { data: { name: "app_data" } };
  const secondCopy = /task app_db\.1\.\w+ (is writing|writes) to \S+ with the same command/;

  for (const command of ["", " postgres"])
    await assert.rejects(weft(`service run app_db${command}`), secondCopy);
  assert.match(await weft("service run app_db ls /var/lib/postgresql/data"), /PG_VERSION/);
  await assert.rejects(weft("service scale app_db=2"), /several replicas would write/);
  await assert.rejects(weft("service update --update-order start-first app_db"), /with start-first/);
  await assert.rejects(deploy("app", { db: { ...db, scale: 2 } }, data), /several replicas would write/);
  await assert.rejects(deploy("app", { db, twin: db }, data), /same command/);
  await assert.rejects(deploy("app", { renamed: db }, data), /deploy with --prune/);
  await assert.rejects(deploy("other", { db }, data), secondCopy);
  for (const flags of ["--dry-run ", ""])
    await assert.rejects(
      deploy("app", { db: { image, volumes: [dataPath] } }, {}, flags),
      new RegExp(`leave behind \\w+ ${source} on ${node.name}`),
    );

  // A container outside the cluster's records, as Docker Compose would run.
  const [, pinned] = /"Image": "(.*?)"/.exec(await weft("service inspect app_db")) ?? [];
  await engine(`run -d --name old --network none --stop-timeout 0 -v crm_data:/data ${pinned} sleep 600`);
  if (isBuiltIn)
    await assert.rejects(
      engine(`run --rm -v crm_data:/data ${pinned} sleep 600`),
      /container old is writing/,
    );
  const crm = { db: { image, volumes: [`data:${dataPath}`] } };
  await assert.rejects(
    deploy("crm", crm, { data: {} }),
    new RegExp(`container old on ${node.name} is writing`),
  );
  await engine("stop old");
  await engine("rm old");
  await weft(`volume rm --node ${node.name} crm_data`);
}
