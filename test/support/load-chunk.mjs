// Loads the CommonJS chunks that bundle.ts writes, from a copy in their folder. Node.js's compile cache keeps only the
// top level of a module, so each process would compile every function that it calls again. This cache keeps them all.
const { existsSync, readFileSync, renameSync, writeFileSync } = process.getBuiltinModule("node:fs");
const { createRequire } = process.getBuiltinModule("node:module");
const { join } = process.getBuiltinModule("node:path");
const { cachedDataVersionTag, setFlagsFromString } = process.getBuiltinModule("node:v8");
const { Script } = process.getBuiltinModule("node:vm");

const requirePackage = createRequire(import.meta.url);
const modules = new Map();

/** Like `require`. A name that begins with "./" is a chunk. */
export function load(name) {
  if (!name.startsWith("./")) return requirePackage(name);
  if (!modules.has(name)) {
    const module = { exports: {} };
    modules.set(name, module);
    compile(join(import.meta.dirname, name)).runInThisContext()(module.exports, load, module);
  }
  return modules.get(name).exports;
}

function compile(filename) {
  const source = `(function (exports, require, module) { "use strict"; ${readFileSync(filename, "utf8")}\n})`;
  // The tag differs between versions and flags of V8.
  const cache = `${filename}.${cachedDataVersionTag()}`;
  if (existsSync(cache)) return new Script(source, { filename, cachedData: readFileSync(cache) });

  setFlagsFromString("--no-lazy");
  const script = new Script(source, { filename });
  setFlagsFromString("--lazy");
  try {
    // Other processes must never read half a file.
    writeFileSync(`${cache}.${process.pid}`, script.createCachedData());
    renameSync(`${cache}.${process.pid}`, cache);
  } catch {
    // A test may have limited what this process can write.
  }
  return script;
}
