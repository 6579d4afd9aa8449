// Decides when to notify. An incident follows one problem through these states:
//
//   pending   It is in the list. Nobody has been told, and it is dropped if it goes away.
//   open      It has been announced.
//   clearing  It has left the list, and is open again without a word if it returns.
//   cleared   The all-clear has been sent. It is remembered for a while, to tell if it flaps.
//
// Problems with one cause begin and end at about the same time. So when one incident is due, those that have been waiting
// in the same state go into the same notification.

import type { Problem } from "../../api/index.ts";
import { identityOf } from "../problems/problem-list.ts";
import { summaryOf } from "./message.ts";
import type { Incident, NotifierState, Summary } from "./records.ts";

/** How long a problem must last, and how long it must be gone. The latter doubles with each recent all-clear. */
const waitMs = { problem: 60_000, clear: 60_000, maxClear: 1_800_000 } as const;
/** How long a cleared incident is remembered. */
const memoryMs = 3_600_000;
/** Bounds the stored state. Further problems wait for room. */
const maxIncidents = 500;

export interface Observation {
  /** In Unix ms. */
  readonly now: number;
  readonly problems: readonly Problem[];
  /** The latest failed deploys and runs, which are announced without a wait. */
  readonly failures: readonly Problem[];
}

type Tracked = Pick<NotifierState, "incidents" | "handled">;

/** Returns the next state, and the problems to announce and to declare resolved. */
export function advance(
  { incidents: known, handled }: Tracked,
  { now, problems, failures }: Observation,
): Tracked & { readonly announced: readonly Summary[]; readonly resolved: readonly Summary[] } {
  const incidents = new Map(
    known.flatMap((one) => follow(one, problems, now) ?? []).map((one) => [one.key, one]),
  );
  const fresh = failures.filter((one) => handled[identityOf(one)] !== one.Since);
  const urgent = new Set<string>();
  for (const problem of [...fresh, ...problems.filter(({ Level }) => Level === "problem")]) {
    const key = identityOf(problem);
    const { state, changed = now, clearances = 0 } = incidents.get(key) ?? {};
    // Every failed deploy is news, but a job that fails again is not.
    const isRepeat = problem.Code === "deploy" && fresh.includes(problem);
    if ((state === "open" || state === "clearing") && !isRepeat) continue;
    if (urgent.has(key) || (state === undefined && incidents.size >= maxIncidents)) continue;
    if (fresh.includes(problem)) urgent.add(key);
    const summary = summaryOf(problem);
    incidents.set(key, {
      key,
      summary,
      state: "pending",
      changed: state === "pending" ? changed : now,
      clearances,
    });
  }

  const due = (
    state: Incident["state"],
    isDue: (one: Incident) => boolean,
    mayJoin: (one: Incident) => boolean,
  ) => {
    const all = [...incidents.values()].filter((one) => one.state === state);
    return all.some(isDue) ? all.filter((one) => isDue(one) || (one.changed < now && mayJoin(one))) : [];
  };
  const isMature = ({ changed }: Incident) => now - changed >= waitMs.problem;
  const isQuiet = ({ changed, clearances }: Incident) =>
    now - changed >= Math.min(waitMs.clear * 2 ** clearances, waitMs.maxClear);
  const isDue = (one: Incident) => isMature(one) || urgent.has(one.key);
  const hasMature = [...incidents.values()].some((one) => one.state === "pending" && isMature(one));
  const announced = due("pending", isDue, () => hasMature); // a failed deploy or job doesn't cut the others' wait short
  const resolved = due("clearing", isQuiet, ({ clearances }) => clearances === 0);
  for (const one of announced) incidents.set(one.key, { ...one, state: "open", changed: now });
  for (const one of resolved)
    incidents.set(one.key, { ...one, state: "cleared", changed: now, clearances: one.clearances + 1 });
  return {
    incidents: [...incidents.values()],
    handled: handledOf(failures),
    announced: announced.map(({ summary }) => summary),
    resolved: resolved.map(({ summary }) => summary),
  };
}

/** Marks `failures` as dealt with. */
export function handledOf(failures: readonly Problem[]): NotifierState["handled"] {
  return Object.fromEntries(failures.map((one) => [identityOf(one), one.Since]));
}

/** Applies the transitions that send nothing. Returns undefined to forget the incident. */
function follow(known: Incident, problems: readonly Problem[], now: number): Incident | undefined {
  const incident = { ...known, changed: Math.min(known.changed, now) }; // the last leader's clock may have been ahead
  const { key, state, changed, clearances, summary } = incident;
  const enter = (next: Incident["state"]) =>
    next === state ? incident : { ...incident, state: next, changed: now };
  const current = problems.filter((one) => identityOf(one) === key);
  switch (state) {
    case "pending":
      if (current.some(({ Level }) => Level === "problem")) return incident;
      return clearances > 0 ? enter("cleared") : undefined;
    case "open":
    case "clearing": {
      // A node that can't be asked may still have the problem.
      const isUnknown = problems.some((one) =>
        summary.nodes.some((node) => identityOf(one) === `cluster-node-state ${node}`),
      );
      return enter(current.length > 0 || isUnknown ? "open" : "clearing");
    }
    case "cleared":
      return now - changed < memoryMs ? incident : undefined;
  }
}
