import { test } from "node:test";
import { checkSeeds } from "./schedules/seeds.ts";

test("cluster invariants hold in many randomized simulations with faults and attacks", () =>
  checkSeeds("2-63"));
