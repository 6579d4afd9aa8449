import { type Need, unmetNeeds } from "./kernel-needs.ts";

/**
 * Declares which features of the kernel the tests of a file need. Throws, and so fails the file, on a kernel that lacks one.
 * Write the call at the left margin, below the imports, with the names as plain text:
 *
 *     needsKernel("802.1Q", "ipvlan");
 *
 * scripts/test.mjs reads the call without running the file. If the machine's kernel lacks a feature, the file runs in a
 * guest with Debian's kernel (CONTRIBUTING.md, "Tests that need kernel features").
 */
export function needsKernel(...names: readonly Need[]): void {
  const missing = unmetNeeds(names);
  if (missing.length === 0) return;
  const words = missing.map(({ name, module }) => `${name} (module ${module})`).join(", ");
  throw new Error(`this kernel lacks ${words}; npm run test:vm runs these tests on one that has it`);
}
