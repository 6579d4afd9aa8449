import { test } from "node:test";
import { checkSeeds } from "./schedules/seeds.ts";

test("invariants hold across many random schedules of changes, faults and attacks", () => checkSeeds("2-63"));
