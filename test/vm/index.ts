export { debianKernel } from "./debian-kernel.ts";
export { runInGuest } from "./guest.ts";
export { divide, findTestFiles, kernelTests, needsDockerRelease } from "./test-files.ts";
