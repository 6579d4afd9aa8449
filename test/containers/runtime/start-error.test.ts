import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { startError } from "../../../src/containers/runtime/start-error.ts";
import type { ErrorCode } from "../../../src/core/index.ts";
import { startFailureIn } from "../../../src/core/index.ts";

/** A test case: the runtime's output for a failed `serve` command, and the expected error. */
type ErrorCase = readonly [printed: string, code: ErrorCode, message: string];

const runc = (text: string) => `time="2026-12-19T00:38:39Z" level=error msg="${text}"`;

/** Output of runc 1.1.5, from `runc create` and `runc exec`. */
const runcCases: readonly ErrorCase[] = [
  [
    runc(
      String.raw`runc create failed: unable to start container process: exec: \"serve\": executable file not found in $PATH`,
    ),
    "COMMAND_NOT_FOUND",
    'exec "serve": executable file not found in $PATH',
  ],
  [
    runc(
      String.raw`runc create failed: unable to start container process: exec: \"/serve\": stat /serve: no such file or directory`,
    ),
    "COMMAND_NOT_FOUND",
    'exec "serve": executable file not found in $PATH',
  ],
  [
    runc(
      String.raw`runc create failed: unable to start container process: exec: \"/plain\": permission denied`,
    ),
    "COMMAND_NOT_EXECUTABLE",
    'unable to start container process: exec: "/plain": permission denied',
  ],
  [
    runc(String.raw`exec failed: unable to start container process: exec: \"/folder\": permission denied`),
    "COMMAND_NOT_EXECUTABLE",
    'exec failed: unable to start container process: exec: "/folder": permission denied',
  ],
  [
    runc(
      String.raw`exec failed: unable to start container process: chdir to cwd (\"/gone\") set in config.json failed: no such file or directory`,
    ),
    "INVALID_COMMAND",
    'exec failed: unable to start container process: chdir to cwd ("/gone") set in config.json failed: no such file or directory',
  ],
  [
    runc("write /weft/containers/1/.pid: no space left on device"),
    "DISK_FULL",
    "write /weft/containers/1/.pid: no space left on device",
  ],
  [
    runc("unable to apply cgroup configuration: mkdir /sys/fs/cgroup/pids/weft-1: no space left on device"),
    "LAUNCH",
    "unable to apply cgroup configuration: mkdir /sys/fs/cgroup/pids/weft-1: no space left on device. Run `weft doctor` for details",
  ],
  [runc("container does not exist"), "LAUNCH", "container does not exist"],
];

/** Output of crun 1.8 to 1.28, from `crun create` and `crun exec`. Executing a directory gives EPERM. */
const crunCases: readonly ErrorCase[] = [
  [
    "executable file `serve` not found in $PATH: No such file or directory",
    "COMMAND_NOT_FOUND",
    'exec "serve": executable file not found in $PATH',
  ],
  ["open executable: Permission denied", "COMMAND_NOT_EXECUTABLE", "open executable: Permission denied"],
  [
    "open executable: Operation not permitted",
    "COMMAND_NOT_EXECUTABLE",
    "open executable: Operation not permitted",
  ],
  ...["exists but it is not executable", "is not a regular file"].map((reason): ErrorCase => {
    const message = `the path \`/serve\` ${reason}: Operation not permitted`;
    return [message, "COMMAND_NOT_EXECUTABLE", message];
  }),
  ["chdir `/gone`: No such file or directory", "INVALID_COMMAND", "chdir `/gone`: No such file or directory"],
  ["chdir `/plain`: Not a directory", "INVALID_COMMAND", "chdir `/plain`: Not a directory"],
  [
    "cgroups in hybrid mode not supported, drop all controllers from cgroupv2",
    "LAUNCH",
    "cgroups in hybrid mode not supported, drop all controllers from cgroupv2. Run `weft doctor` for details",
  ],
];

suite("startError", () => {
  for (const [runtime, table] of Object.entries({ runc: runcCases, crun: crunCases })) {
    test(`maps container start errors from ${runtime} to error codes`, () => {
      for (const [printed, code, message] of table) {
        const error = startError(printed, "serve");
        assert.deepEqual([error.code, error.message], [code, message], printed);
      }
    });
  }

  test("takes the error message from runc's last output line, ignoring earlier warnings", () => {
    const warning = 'time="2026-12-19T00:38:39Z" level=warning msg="something else"';
    const error = startError(`${warning}\n${runc("container does not exist")}\n`);
    assert.equal(error.message, "container does not exist");
  });

  test("decodes Go escape sequences in runc error messages", () => {
    const printed = runc(
      String.raw`runc create failed: unable to start container process: exec: \"/a\\\"b\\\\c\\nd\\a\": stat /a\"b\\c\nd\a\v\x01\U000e0001ä\u200b: no such file or directory`,
    );
    const { code, message } = startError(printed);
    assert.equal(code, "COMMAND_NOT_FOUND");
    assert.equal(
      message,
      String.raw`unable to start container process: exec: "/a\"b\\c\nd\a": stat /a"b\c` +
        "\nd\x07\v\x01\u{e0001}ä\u200b: no such file or directory",
    );
  });

  test("leaves an 'executable not found' error unchanged when the command name is unknown", () => {
    const printed = "executable file `serve` not found in $PATH: No such file or directory";
    assert.equal(startError(printed).message, printed);
  });
});

test("derives the exit code of a failed exec from the log of runc or crun", () => {
  for (const [level, msg, code] of [
    ["error", 'exec: "/serve": stat /serve: no such file or directory', 127],
    ["error", "executable file `serve` not found in $PATH: No such file or directory", 127],
    ["error", 'exec: "/etc": permission denied', 126],
    ["error", "open executable: Operation not permitted", 126],
    ["error", "cannot exec in a stopped container", 125],
    ["warning", "permission denied", undefined],
  ] as const)
    assert.equal(startFailureIn(JSON.stringify({ level, msg })), code, msg);
});
