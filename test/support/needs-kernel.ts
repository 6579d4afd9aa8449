import { type KernelNeed, unmetNeeds } from "./kernel-needs.ts";

/**
 * Declares the kernel features that a test file requires, and throws if any is missing. Call it unindented,
 * below the imports, with string literals:
 *
 *     needsKernel("802.1Q", "ipvlan");
 *
 * scripts/test.mjs parses the call without running the file. If the local kernel is missing a feature, the
 * file runs in a VM with Debian's kernel (see docs/contributing/testing.md).
 */
export function needsKernel(...names: readonly KernelNeed[]): void {
  const missing = unmetNeeds(names);
  if (missing.length === 0) return;
  const list = missing.map(({ name, module }) => `${name} (module ${module})`).join(", ");
  throw new Error(`missing kernel features: ${list}; use npm run test:vm to run these tests in a VM`);
}
