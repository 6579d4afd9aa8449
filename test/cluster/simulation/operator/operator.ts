import assert from "node:assert/strict";
import type { ServiceSpec } from "../../../../src/api/index.ts";
import { isWeftError, type WeftError } from "../../../../src/core/index.ts";
import type { Dice } from "../schedules/dice.ts";
import type { ComposeFile } from "./compose-file.ts";
import { onDisk } from "./host-disks.ts";
import type { CommandKind, Outcomes } from "./outcomes.ts";
import { sharingOf, writerOf } from "./second-copies.ts";
import type { Site } from "./site.ts";
import { namedMounts } from "./specs.ts";

export type Step = (operator: Operator) => Promise<void>;
/** Steps with their relative frequencies. */
export type WeightedSteps = readonly (readonly [number, Step])[];

export interface Command {
  readonly kind: CommandKind;
  /** Describes the arguments in the list of steps. */
  readonly text: string;
  /** Sends the request and, if it succeeds, informs the oracle before any time passes. */
  readonly run: () => Promise<unknown>;
  /** Must fail exactly when `run` does, and change nothing. */
  readonly dryRun?: () => Promise<unknown>;
  /** Whether a rule allows a refusal. Only called while all services have converged. Default: never. */
  readonly mayRefuse?: (refusal: WeftError) => boolean;
  /** The images of the services that the command defines. */
  readonly images?: readonly string[];
  /** The services for which the command is routine. If they are healthy, it must succeed and converge. */
  readonly harmlessTo?: readonly string[] | undefined;
}

export interface Backup {
  readonly bytes: Uint8Array;
  readonly specs: readonly ServiceSpec[];
}

interface Answer {
  readonly result?: unknown;
  readonly refusal?: WeftError;
}

export const signal: AbortSignal = new AbortController().signal;

/** Issues commands, and checks the rules that apply to all of them. */
export class Operator {
  readonly site: Site;
  readonly dice: Dice;
  readonly steps: string[] = [];
  /** Each stack's last accepted file. */
  readonly files = new Map<string, ComposeFile>();
  /** The stacks that no other command has changed since their deploy. */
  readonly matchingFile = new Set<string>();
  readonly backups: Backup[] = [];
  /** Functions that end the one-off commands and foreign containers that are still running. */
  readonly outsiders: { readonly name: string; readonly end: () => void }[] = [];
  readonly #outcomes: Outcomes;
  #isSettled = true;
  #names = 0;

  constructor(site: Site, dice: Dice, outcomes: Outcomes) {
    this.site = site;
    this.dice = dice;
    this.#outcomes = outcomes;
  }

  note(text: string): void {
    this.steps.push(text);
    this.site.cluster.log.push(`${this.site.cluster.time.monotonic()} operator: ${text}`);
  }

  /** Returns a name that this session hasn't used yet. */
  newName(prefix: string): string {
    return `${prefix}${++this.#names}`;
  }

  /** Decides whether to pass a force flag or an opt-in. */
  usesFlag(): boolean {
    return this.dice.oneIn(7);
  }

  /** Returns a random service's spec, or undefined if there are no services. */
  async anyService(): Promise<ServiceSpec | undefined> {
    return this.dice.any(await this.site.services())?.Spec;
  }

  /** Returns whether weft accepted the command. */
  async issue(command: Command): Promise<boolean> {
    const { kind, text, run, dryRun, mayRefuse = () => false, images, harmlessTo } = command;
    const { site } = this;
    this.note(`${kind} ${text}`);
    const isRoutine = harmlessTo !== undefined && (await this.areHealthy(harmlessTo));
    const wasSettled = this.#isSettled && site.machines.every(({ host }) => host.isUp);
    const state = async () => ({ specs: await site.specs(), placement: wasSettled && site.placement() });
    const before = await state();
    site.oracle.begin(before.specs.map(({ Spec }) => Spec));

    // The answer must be the same whether the nodes have the images or not.
    const variesCache = wasSettled && images !== undefined;
    const varyCache = (isCached: boolean) => {
      if (variesCache) site.setImageCaches(isCached ? images : []);
    };
    const isCached = this.dice.oneIn(2);
    varyCache(!isCached);
    const otherPrediction = dryRun && (await this.#answerTo(dryRun));
    varyCache(isCached);
    const predicted = dryRun && (await this.#answerTo(dryRun));
    if (dryRun) assert.deepEqual(await state(), before, "side effect: the dry run changed something");
    if (wasSettled) assertSameAnswer(predicted, otherPrediction);

    const answer = await this.#answerTo(run);
    const { refusal } = answer;
    this.#outcomes.add(kind, refusal === undefined ? "accepted" : "refused");
    if (refusal !== undefined) this.note(`  refused: ${refusal.message}`);
    if (predicted && wasSettled)
      assert.equal(predicted.refusal?.code, refusal?.code, "side effect: the dry run disagrees");
    if (refusal !== undefined) {
      // A restored spec may lack the latest data.
      assert.ok(!isRoutine || site.oracle.wasRestored, "harmless command: it was refused");
      assert.ok(!wasSettled || mayRefuse(refusal), "needless refusal: no rule justifies it");
      varyCache(!isCached);
      if (variesCache && !dryRun) assertSameAnswer(answer, await this.#answerTo(run));
      await site.pass(300);
      assert.deepEqual(await state(), before, "side effect: the refused command changed something");
      return false;
    }
    // A restore may leave replicas waiting, and the managers can't foresee what an outsider will block.
    const mustConverge = wasSettled && this.outsiders.length === 0 && kind !== "cluster restore";
    if (isRoutine) await this.expectConvergence(harmlessTo);
    else if ((await this.wait()) && mustConverge && !this.#hasKnownLateRefusal())
      assert.ok(this.#isSettled, "late refusal: an accepted command did not converge");
    return true;
  }

  /** Usually lets the cluster settle. Returns false if it continues in the middle of a rollout instead. */
  async wait(): Promise<boolean> {
    if (!this.dice.oneIn(6)) {
      await this.settle();
      return true;
    }
    const ms = this.dice.pick([1, 30, 100]);
    this.note(`  continuing after ${ms} ms`);
    this.#isSettled = false;
    await this.site.pass(ms);
    return false;
  }

  async settle(): Promise<void> {
    this.#isSettled = await this.site.settle();
    for (const service of await this.site.services())
      if (!this.site.hasConverged(service))
        this.note(`  ${service.Spec.Name} is stuck: ${service.Problems.join("; ")}`);
  }

  async expectConvergence(names: readonly string[]): Promise<void> {
    await this.settle();
    for (const service of await this.site.services())
      if (names.includes(service.Spec.Name))
        assert.ok(this.site.hasConverged(service), `harmless command: ${service.Spec.Name} did not converge`);
  }

  /** Whether the services have converged, and no one-off, foreign container or stuck service competes with them. */
  async areHealthy(names: readonly string[]): Promise<boolean> {
    if (!this.#isSettled) await this.settle();
    const services = await this.site.services();
    const rivals = [
      ...services.filter((service) => !this.site.hasConverged(service)).map(({ Spec }) => writerOf(Spec)),
      ...this.site.running.filter(({ kind }) => kind !== "task"),
    ];
    const hasRival = (spec: ServiceSpec) => rivals.some((one) => sharingOf(writerOf(spec), one).length > 0);
    return services
      .filter(({ Spec }) => names.includes(Spec.Name))
      .every((service) => this.site.hasConverged(service) && !hasRival(service.Spec));
  }

  /** Only the node refuses to start a global service on an old copy of a volume. That risks no data. */
  #hasKnownLateRefusal(): boolean {
    const { oracle } = this.site;
    return oracle.services
      .filter(({ Mode }) => Mode === "global")
      .flatMap((spec) => [...namedMounts(spec).map(({ source }) => source), ...oracle.anonymousOf(spec)])
      .some((source) => oracle.copies.hasOldCopy(source));
  }

  async #answerTo(request: () => Promise<unknown>): Promise<Answer> {
    const { site } = this;
    try {
      return { result: await site.cluster.during(onDisk(site.machine(site.manager.name).disk, request)) };
    } catch (error) {
      if (!isWeftError(error) || error.code === "INTERNAL") throw error;
      return { refusal: error };
    } finally {
      site.oracle.check();
    }
  }
}

function assertSameAnswer(one: Answer | undefined, other: Answer | undefined): void {
  const [first, second] = [one, other].map((answer) =>
    JSON.stringify(answer?.refusal?.code ?? answer?.result),
  );
  assert.ok(first === second, `image cache: the answer depends on it\n    ${first}\n    ${second}`);
}
