// Runs `weft` as a non-root remote client that has only a byte stream to the daemon at WEFT_HOST.
import { connect } from "node:net";
import { Duplex } from "node:stream";
import { CliContext, processEnvironment } from "../../src/cli/framework/context.ts";
import { runCli } from "../../src/cli/program.ts";

const open = async () => {
  const socket = connect({ path: process.env.WEFT_HOST ?? "", allowHalfOpen: true });
  return Duplex.fromWeb(Duplex.toWeb(socket), { allowHalfOpen: true });
};
Object.defineProperties(CliContext.prototype, {
  clientOptions: { value: { name: "the far host", connect: open } },
  isRemote: { value: true },
});
process.exitCode = await runCli(
  process.argv.slice(2),
  Object.create(processEnvironment, { isRoot: { value: () => false } }),
);
