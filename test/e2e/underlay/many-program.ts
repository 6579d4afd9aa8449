// Creates and then deletes a macvlan network with many sandboxes, printing `made N` and `deleted N` progress
// lines. Takes a JSON `ManyOptions` as its argument.
import { Controller, type ControllerOptions } from "../../../src/index.ts";

export interface ManyOptions {
  readonly options: ControllerOptions;
  readonly parent: string;
  readonly count: number;
}

const concurrency = 25;

async function main({ options, parent, count }: ManyOptions): Promise<void> {
  const controller = await Controller.open(options);
  const network = await controller.createNetwork("macvlan", "many", { options: { parent } });
  await inParallel(count, "made", (i) =>
    controller.createSandbox(`c${i}`, { endpoints: [{ network, name: `e${i}` }] }),
  );
  await inParallel(count, "deleted", (i) => controller.sandbox(`c${i}`).delete());
  await network.delete();
  await controller.close();
}

async function inParallel(count: number, verb: string, work: (i: number) => Promise<unknown>): Promise<void> {
  let started = 0;
  let finished = 0;
  const worker = async () => {
    while (started < count) {
      await work(started++);
      console.log(`${verb} ${++finished}`);
    }
  };
  await Promise.all(Array.from({ length: concurrency }, worker));
}

await main(JSON.parse(process.argv[2] ?? "") as ManyOptions); // from many.ts
