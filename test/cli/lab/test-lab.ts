import assert from "node:assert/strict";
import {
  existsSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmdirSync,
  symlinkSync,
  unlinkSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import type { LabNode } from "../../../src/cli/lab/index.ts";
import { cgroupsOf } from "../../containers/runtime/cgroups-of.ts";
import { relatedProcesses } from "../../e2e/daemon/daemon-processes.ts";
import { lines } from "../../e2e/test-host.ts";
import { type ProcessResult, WeftProcess, weftProgram } from "../weft-program.ts";

/** Runs `weft lab` commands against a lab that is private to one test. */
export class TestLab {
  readonly #parent = mkdtempSync(join(realpathSync(tmpdir()), "weft-lab-"));
  readonly #link = join(this.#parent, "link");
  readonly #program = join(this.#parent, "weft");
  /** The name must be unique, because {@link relatedProcesses} searches every process for it. */
  readonly dir = join(this.#parent, basename(this.#parent));

  constructor() {
    symlinkSync(".", this.#link); // users may pass a lab path that contains symlinks
    symlinkSync(weftProgram, this.#program); // as `npm link` does
  }

  get nodes(): readonly LabNode[] {
    const file = join(this.dir, "nodes.json");
    return existsSync(file) ? (JSON.parse(readFileSync(file, "utf8")) as readonly LabNode[]) : []; // src/cli/lab wrote it
  }

  /** Runs `weft lab`. */
  run(...args: readonly string[]): Promise<ProcessResult> {
    return new WeftProcess("/not/there", ["lab", ...args], {
      cwd: "/",
      program: this.#program,
      env: { WEFT_LAB: join(this.#link, basename(this.dir)) },
    }).end();
  }

  /** Like {@link run}, but asserts success and returns stdout. */
  async ok(...args: readonly string[]): Promise<string> {
    const { status, stdout, stderr } = await this.run(...args);
    assert.equal(status, 0, `weft lab ${args.join(" ")}: ${stderr}`);
    return stdout.trim();
  }

  /** Tears down the lab, if any, with `weft lab down` and asserts that nothing leaked. */
  async remove(): Promise<void> {
    const { nodes } = this;
    if (nodes.length > 0) await this.ok("down");
    const mounts = lines(readFileSync("/proc/self/mountinfo", "utf8")).filter((one) =>
      one.includes(this.dir),
    );
    const cgroups = cgroupsOf(nodes.map(({ id }) => id));
    const processes = relatedProcesses(this.dir).map(({ what }) => what);
    assert.deepEqual([...mounts, ...cgroups, ...processes], []);
    unlinkSync(this.#link);
    unlinkSync(this.#program);
    rmdirSync(this.#parent); // fails if the lab directory remains
  }
}
