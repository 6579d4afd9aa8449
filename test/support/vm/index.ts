export { debianKernel } from "./debian-kernel.ts";
export { runInGuest } from "./guest.ts";
export { divide, findTestFiles, kernelTests, usesPeer } from "./test-files.ts";
