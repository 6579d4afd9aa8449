// Importing this module dynamically puts the library in its own bundle, so other commands do not load it.
export { Decrypter, Encrypter } from "age-encryption";
