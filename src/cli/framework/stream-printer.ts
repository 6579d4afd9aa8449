import { Batcher, type OutputChunk } from "../../core/index.ts";
import { type CliEnvironment, write } from "./context.ts";

interface Output {
  readonly stream: OutputChunk["stream"];
  readonly text: string | Uint8Array;
}

/** Prints a long stream with few writes, keeping the order of stdout and stderr. Dispose of it to finish. */
export class StreamPrinter extends Batcher<Output> {
  constructor(environment: Pick<CliEnvironment, Output["stream"]>) {
    super(async (outputs) => {
      const run: Output["text"][] = [];
      for (const [index, { stream, text }] of outputs.entries()) {
        run.push(text);
        if (outputs[index + 1]?.stream !== stream) await write(environment[stream], joined(run.splice(0)));
      }
    });
  }

  /** Prints `text` without escaping it. Waits if the reader is slow. */
  print(text: Output["text"], stream: Output["stream"] = "stdout"): Promise<void> {
    return this.add({ stream, text }, text.length);
  }
}

function joined(texts: readonly Output["text"][]): Output["text"] {
  if (texts.every((text) => typeof text === "string")) return texts.join("");
  return Buffer.concat(texts.map((text) => (typeof text === "string" ? Buffer.from(text) : text)));
}
