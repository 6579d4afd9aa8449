// Installs weft with npm into an empty project outside the repository, as docs/guides/library.md says.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempDisposableSync, readFileSync, realpathSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { makeBusyboxRoot } from "../containers/runtime/busybox-root.ts";
import { withDaemon } from "../e2e/daemon/test-daemon.ts";
import { builtFile } from "../support/build.ts";
import { repositoryDir } from "../support/fixture-file.ts";
import { npmEnvironment } from "../support/npm-environment.ts";

const program = `
import { Controller, type PublishedPort } from "weft";
import { WeftClient } from "weft/client";

const ports: readonly PublishedPort[] = [];
const version: Promise<{ readonly Version: string }> = new WeftClient({ socketPath: "/nowhere" }).version();
version.catch(() => console.log([Controller, WeftClient].map((one) => typeof one), ports));
`;

/** The ways to get the package. Each prepares its files in `dir`, and returns the argument for `npm install`. */
const sources = {
  "the packed tarball": (dir: string) =>
    join(dir, run(repositoryDir(), "npm", "pack", "--silent", "--pack-destination", dir).trim()),
  // A new repository, so that the test includes uncommitted changes.
  "a git URL": (dir: string) => {
    const clone = join(dir, "clone");
    const filter = (path: string) =>
      !/^(\.git|dist|node_modules|site|test)$/.test(relative(repositoryDir(), path));
    cpSync(repositoryDir(), clone, { recursive: true, filter });
    const author = ["-c", "user.name=test", "-c", "user.email=test@example.org"];
    for (const args of [["init"], ["add", "."], [...author, "commit", "--message=test"]])
      run(clone, "git", ...args);
    return `git+${pathToFileURL(clone)}`;
  },
};

for (const [name, prepare] of Object.entries(sources))
  test(`npm installs weft from ${name}`, async (t) => {
    using temporary = mkdtempDisposableSync(join(realpathSync(tmpdir()), "weft-npm-"));
    const project = join(temporary.path, "project");
    mkdirSync(project);
    writeFileSync(join(project, "package.json"), '{ "type": "module" }');
    const packages = [prepare(temporary.path), "typescript", "@types/node"];
    run(project, "npm", "install", "--prefer-offline", "--no-audit", ...packages);

    await t.test("the command runs a container on a network", () => checkCommand(project));
    await t.test("the library has types, and runs the guide's programs", () => checkLibrary(project));
    await t.test("the fast path's eBPF object is included", () => {
      run(
        project,
        "cmp",
        builtFile("bundle/flow-cache.bpf.o"),
        "node_modules/weft/dist/bundle/flow-cache.bpf.o",
      );
    });
  });

function checkCommand(project: string): Promise<void> {
  const rootfs = makeBusyboxRoot(project);
  return withDaemon(
    async (daemon) => {
      await daemon.ok("network", "create", "app");
      const options = ["--network", "app", "--rootfs", rootfs];
      await daemon.ok("run", "-d", "--name", "web", ...options, "sleep", "600");
      assert.match(
        await daemon.ok("run", "--rm", ...options, "ping", "-c", "1", "web"),
        /1 packets received/,
      );
    },
    { program: join(project, "node_modules/.bin/weft") },
  );
}

function checkLibrary(project: string): void {
  const read = (file: string) => readFileSync(join(project, "node_modules/weft", file), "utf8");
  const blocks = read("docs/guides/library.md").match(/(?<=```ts\n).*?(?=```)/gs);
  const blockWith = (text: string) => blocks?.find((block) => block.includes(text)) ?? assert.fail(text);
  const main = blockWith("new Launcher").replace("/var/lib", project);
  const files = {
    "program.ts": program,
    "main.ts": main,
    "switch.ts": blockWith("class SwitchDriver"),
    "custom.ts": main
      .replace('"bridge"', '"switch"')
      .replace(/^const controller.*/m, blockWith("extraDrivers")),
    "flat.ts": read("examples/flat-driver.ts"),
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(project, name), text);
  run(project, "npx", "tsc", "--init", "--types", "node");
  run(project, "npx", "tsc", "--skipLibCheck", "false");
  const node = (file: string) => run(project, "unshare", "--net", "--mount", process.execPath, file);
  assert.equal(node("program.js"), "[ 'function', 'function' ] []\n");
  for (const file of ["main.js", "custom.js"]) assert.match(node(file), /1 packets received/);
}

function run(cwd: string, command: string, ...args: readonly string[]): string {
  return execFileSync(command, args, { cwd, env: npmEnvironment, encoding: "utf8", stdio: "pipe" });
}
