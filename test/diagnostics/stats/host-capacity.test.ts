import assert from "node:assert/strict";
import { mkdirSync, symlinkSync } from "node:fs";
import { totalmem } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Capacity } from "../../../src/api/index.ts";
import { hostCapacity } from "../../../src/diagnostics/index.ts";
import { withDir } from "../../api/http-fixture.ts";

test("measures each filesystem once, including a separate one for volumes", () =>
  withDir(async (dir) => {
    const engine = join(dir, "engine");
    mkdirSync(engine);
    symlinkSync("/proc", join(engine, "volumes"));
    const { Memory, Disks } = Capacity.parse(hostCapacity([dir, engine, join(dir, "missing")]));
    assert.deepEqual(
      Disks.map(({ Path }) => Path),
      [dir, join(engine, "volumes")],
    );
    assert.equal(Memory.Used + Memory.Available, totalmem());
  }));
