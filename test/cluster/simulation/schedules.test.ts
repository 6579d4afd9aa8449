import { test } from "node:test";
import { checkSeeds } from "./schedules/seeds.ts";

test("cluster invariants hold in a randomized simulation with faults and attacks", () => checkSeeds("1-1"));
