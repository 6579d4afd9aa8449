import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { WeftProcess } from "../../../cli/weft-program.ts";
import { registryCreds, TestRegistry } from "../../../support/peers/registry.ts";
import { type ClusterFixture, outsideAddresses, type TestNode } from "../test-cluster.ts";

/** Operates a lab's nodes with a given build of weft, from a directory of files and with a registry. */
export class ReleaseUser implements AsyncDisposable {
  readonly registry: TestRegistry;
  /** The `weft` binary that runs the commands. */
  program: string;
  readonly #fixture: ClusterFixture;

  constructor(fixture: ClusterFixture, program: string) {
    this.#fixture = fixture;
    this.program = program;
    this.registry = new TestRegistry(fixture.outside.netns, outsideAddresses.ipv4);
  }

  /** Starts the registry, and replaces each node's daemon with one of {@link program} that has no data. */
  async install(): Promise<void> {
    const { lab, nodes, outside } = this.#fixture;
    await outside.exec("ip", "link", "set", "lo", "up"); // images are pushed from the registry host
    await this.registry.start();
    for (const { name, pid } of nodes) {
      this.registry.trustOn(`/proc/${pid}/root`);
      await lab.ok("exec", name, "weft", "down", "--purge", "--volumes", "--force");
      await lab.ok("exec", name, "rm", "-rf", "/var/lib/weft");
      await lab.ok("exec", name, process.execPath, this.program, "up");
    }
    await this.ok(
      nodes[0],
      `login -u ${registryCreds.user} -p ${registryCreds.password} ${this.registry.host}`,
    );
  }

  /** Makes the first node a manager, and the others its workers. */
  async formCluster([manager, ...workers]: readonly [TestNode, ...TestNode[]]): Promise<void> {
    await this.ok(manager, "cluster init");
    const token = await this.ok(manager, "cluster join-token -q worker");
    for (const worker of workers) await this.ok(worker, `cluster join --token ${token} ${manager.ipv4}`);
  }

  /** Restarts a node's daemon with this repository's build, as a package upgrade does. Returns the time taken, in ms. */
  async upgrade({ name }: TestNode): Promise<number> {
    const restart = `'${process.execPath}' '${this.program}' down && weft up`;
    const timed = `start=$(date +%s%3N); { ${restart}; } >&2 && echo $(($(date +%s%3N) - start))`;
    return Number(await this.#fixture.lab.ok("exec", name, "sh", "-c", timed));
  }

  /** Returns the path of a file in the working directory. */
  path(name: string): string {
    return join(this.registry.dir, name);
  }

  /** Writes a file in the working directory. An object becomes JSON, which is also YAML. */
  write(name: string, content: string | object): void {
    writeFileSync(this.path(name), typeof content === "string" ? content : JSON.stringify(content));
  }

  /** Runs a command, whose arguments are separated by spaces. */
  weft({ socketPath }: TestNode, command: string, program = this.program) {
    const { dir } = this.registry;
    const options = { cwd: dir, env: { HOME: dir }, program };
    return new WeftProcess(socketPath, command.split(" "), options).end();
  }

  /** Like {@link weft}, but asserts success and returns stdout. */
  async ok(node: TestNode, command: string): Promise<string> {
    const { status, stdout, stderr } = await this.weft(node, command);
    assert.equal(status, 0, `weft ${command} on ${node.name}: ${stderr}${stdout}`);
    return stdout.trim();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.registry.stop();
  }
}
