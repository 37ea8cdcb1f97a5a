import { execFileSync } from "node:child_process";
import {
  globSync,
  mkdirSync,
  mkdtempDisposableSync,
  readFileSync,
  realpathSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, relative, resolve } from "node:path";

// Generates an API client from proto/ for another language. See docs/getting-started/clients.md.

const ROOT = join(import.meta.dirname, "..");
const USAGE = "Usage: npm run client -- python|go FOLDER";

const CLOUDEVENTS = "io/cloudevents/v1/cloudevents.proto";

/** Python derives module names from proto paths, and `io` is taken. The proto package, and so the wire format, stays. */
const RELOCATED = "weir/cloudevents/v1/cloudevents.proto";

/** A Go program panics if it links two copies of a proto message, so third-party ones come from their own modules. */
const GO_PACKAGES = {
  [CLOUDEVENTS]: "github.com/cloudevents/sdk-go/binding/format/protobuf/v2/pb",
  "google/rpc/status.proto": "google.golang.org/genproto/googleapis/rpc/status",
};
const GO_PLUGINS = [
  "google.golang.org/protobuf/cmd/protoc-gen-go@v1.36.11",
  "connectrpc.com/connect/cmd/protoc-gen-connect-go@v1.21.1",
];

/** Writes the package `weir`, with messages, type stubs and gRPC clients. */
function generatePython(out: string): void {
  const install = "Install the generator first: python3 -m pip install grpcio-tools googleapis-common-protos";
  run("python3", ["-c", "import grpc_tools, google.rpc"], out, install);

  using staging = mkdtempDisposableSync(join(tmpdir(), "weir-proto-"));
  const files = new Map(
    globSync("weir/**/*.proto", { cwd: join(ROOT, "proto") }).map((path) => [path, path]),
  );
  files.set(RELOCATED, join("vendor", CLOUDEVENTS));
  for (const [path, original] of files) {
    const text = readFileSync(join(ROOT, "proto", original), "utf8");
    mkdirSync(dirname(join(staging.path, path)), { recursive: true });
    writeFileSync(join(staging.path, path), text.replace(`"${CLOUDEVENTS}"`, `"${RELOCATED}"`));
  }
  const includes = ["-I.", `-I${join(ROOT, "proto/vendor")}`];
  const outputs = ["python", "pyi", "grpc_python"].map((kind) => `--${kind}_out=${out}`);
  run("python3", ["-m", "grpc_tools.protoc", ...includes, ...outputs, ...files.keys()], staging.path);
}

/** Writes messages and Connect clients, with import paths in the module that contains the folder. */
function generateGo(out: string): void {
  const advice = "Install Go, and choose a folder inside a Go module (go mod init creates one).";
  const goMod = run("go", ["env", "GOMOD"], out, advice);
  if (!goMod.endsWith("go.mod")) throw new Error(advice);
  const { Module } = JSON.parse(run("go", ["mod", "edit", "-json"], out)) as { Module: { Path: string } };
  const template = {
    version: "v2",
    managed: {
      enabled: true,
      override: [
        { file_option: "go_package_prefix", value: join(Module.Path, relative(dirname(goMod), out)) },
        ...Object.entries(GO_PACKAGES).map(([path, value]) => ({ file_option: "go_package", path, value })),
      ],
    },
    plugins: GO_PLUGINS.map((plugin) => ({
      local: ["go", "run", plugin],
      out,
      opt: "paths=source_relative",
    })),
  };
  const buf = join(ROOT, "node_modules/.bin/buf");
  run(buf, ["generate", "--template", JSON.stringify(template), "--path", "proto/weir"], ROOT);
}

/** Returns the command's output. Its error messages go to this process's. */
function run(command: string, args: readonly string[], cwd: string, advice = `${command} failed.`): string {
  try {
    return execFileSync(command, args, {
      cwd,
      encoding: "utf8",
      stdio: ["ignore", "pipe", "inherit"],
    }).trim();
  } catch (cause) {
    throw new Error(advice, { cause });
  }
}

try {
  const [language, folder, ...rest] = process.argv.slice(2);
  const generate = language === "python" ? generatePython : language === "go" ? generateGo : undefined;
  if (generate === undefined || folder === undefined || rest.length > 0) throw new Error(USAGE);
  // npm runs scripts in the package's folder, and passes the user's as INIT_CWD.
  const out = resolve(process.env["INIT_CWD"] ?? ".", folder);
  mkdirSync(out, { recursive: true });
  generate(realpathSync(out));
  process.stdout.write(`Generated ${join(out, "weir")}\n`);
} catch (error) {
  process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n`);
  process.exitCode = 1;
}
