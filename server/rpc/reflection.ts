import {
  type DescEnum,
  type DescFile,
  type DescMessage,
  type MessageInitShape,
  toBinary,
} from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
import { Code, type ConnectRouter, type ServiceImpl } from "@connectrpc/connect";
import { file_google_rpc_error_details } from "#gen/google/rpc/error_details_pb.ts";
import {
  ServerReflection,
  type ServerReflectionRequest,
  type ServerReflectionResponseSchema,
} from "#gen/grpc/reflection/v1/reflection_pb.ts";
import { ServerReflection as ServerReflectionV1Alpha } from "#gen/grpc/reflection/v1alpha/reflection_pb.ts";
import { toConnectError } from "./errors.ts";

type ReflectionResponse = NonNullable<
  MessageInitShape<typeof ServerReflectionResponseSchema>["messageResponse"]
>;
type ReflectionRequest = ServerReflectionRequest["messageRequest"];

/** Far more than a client needs to fetch every proto file. */
const MAX_REQUESTS = 1_000;

/**
 * Adds server reflection (v1 and v1alpha) for the services registered so far, for itself, and for the error detail
 * types. A stream may send at most 1,000 requests.
 */
export function addReflection(router: ConnectRouter): void {
  const services = new Set(router.handlers.map(({ service }) => service));
  services.add(ServerReflection).add(ServerReflectionV1Alpha);
  const files = [...services].map(({ file }) => file);
  const respond = createResponder(
    [...files, file_google_rpc_error_details],
    [...services].map(({ typeName }) => typeName).toSorted(),
  );
  const serverReflectionInfo: Info = async function* (requests) {
    const sent = new Set<DescFile>();
    let count = 0;
    for await (const request of requests) {
      count += 1;
      if (count > MAX_REQUESTS) throw tooManyRequests();
      const messageResponse = respond(request.messageRequest, sent);
      yield { validHost: request.host, originalRequest: request, messageResponse };
    }
  };
  router.service(ServerReflection, { serverReflectionInfo });
  // The v1alpha messages differ from v1 only in their package.
  router.service(ServerReflectionV1Alpha, {
    serverReflectionInfo: serverReflectionInfo as unknown as InfoV1Alpha,
  });
}

type Info = ServiceImpl<typeof ServerReflection>["serverReflectionInfo"];
type InfoV1Alpha = ServiceImpl<typeof ServerReflectionV1Alpha>["serverReflectionInfo"];

/** Handles the protocol's five request types. Files in `sent` were already sent on this stream and are not repeated. */
function createResponder(
  roots: readonly DescFile[],
  services: readonly string[],
): (request: ReflectionRequest, sent: Set<DescFile>) => ReflectionResponse {
  const files = new Map(closureOf(roots).map((file) => [file.proto.name, file]));
  const symbols = new Map([...files.values()].flatMap((file) => symbolsOf(file).map((name) => [name, file])));
  const extensions = Map.groupBy(extensionsOf(files.values()), ({ extendee }) => extendee);

  return (request, sent) => {
    switch (request.case) {
      case "listServices":
        return { case: "listServicesResponse", value: { service: services.map((name) => ({ name })) } };
      case "fileByFilename":
        return filesResponse(files.get(request.value), `file ${request.value}`, sent);
      case "fileContainingSymbol":
        return filesResponse(symbols.get(request.value), `symbol ${request.value}`, sent);
      case "fileContainingExtension": {
        const { containingType, extensionNumber } = request.value;
        const found = extensions.get(containingType)?.find(({ number }) => number === extensionNumber);
        return filesResponse(found?.file, `extension ${String(extensionNumber)} of ${containingType}`, sent);
      }
      case "allExtensionNumbersOfType": {
        if (!symbols.has(request.value)) return notFound(`type ${request.value}`);
        const extensionNumber = (extensions.get(request.value) ?? []).map(({ number }) => number);
        return {
          case: "allExtensionNumbersResponse",
          value: { baseTypeName: request.value, extensionNumber },
        };
      }
      default:
        return errorResponse(Code.InvalidArgument, "The request is empty.");
    }
  };
}

function filesResponse(file: DescFile | undefined, what: string, sent: Set<DescFile>): ReflectionResponse {
  if (file === undefined) return notFound(what);
  const fresh = closureOf([file]).filter((each) => each === file || !sent.has(each));
  for (const each of fresh) sent.add(each);
  const fileDescriptorProto = fresh.map((each) => toBinary(FileDescriptorProtoSchema, each.proto));
  return { case: "fileDescriptorResponse", value: { fileDescriptorProto } };
}

function notFound(what: string): ReflectionResponse {
  return errorResponse(Code.NotFound, `There is no ${what}.`);
}

function errorResponse(errorCode: Code, errorMessage: string): ReflectionResponse {
  return { case: "errorResponse", value: { errorCode, errorMessage } };
}

/** The files and their transitive imports, without duplicates, each file before its imports. */
function closureOf(files: readonly DescFile[]): DescFile[] {
  const found = new Set<DescFile>();
  const add = (file: DescFile): void => {
    if (found.has(file)) return;
    found.add(file);
    file.dependencies.forEach(add);
  };
  files.forEach(add);
  return [...found];
}

/** The full name of everything that a file declares: types, fields, oneofs, enum values, extensions, services, methods. */
function symbolsOf(file: DescFile): string[] {
  return [
    ...file.messages.flatMap(symbolsOfMessage),
    ...file.enums.flatMap(symbolsOfEnum),
    ...file.extensions.map(({ typeName }) => typeName),
    ...file.services.flatMap(({ typeName, methods }) => [
      typeName,
      ...methods.map(({ name }) => `${typeName}.${name}`),
    ]),
  ];
}

function symbolsOfMessage(message: DescMessage): string[] {
  const { typeName, fields, oneofs, nestedMessages, nestedEnums, nestedExtensions } = message;
  return [
    typeName,
    ...[...fields, ...oneofs].map(({ name }) => `${typeName}.${name}`),
    ...nestedMessages.flatMap(symbolsOfMessage),
    ...nestedEnums.flatMap(symbolsOfEnum),
    ...nestedExtensions.map((extension) => extension.typeName),
  ];
}

/** Enum values are scoped as siblings of their enum, not as its children. */
function symbolsOfEnum({ typeName, values }: DescEnum): string[] {
  const scope = typeName.slice(0, typeName.lastIndexOf(".") + 1);
  return [typeName, ...values.map(({ name }) => scope + name)];
}

function* extensionsOf(
  files: Iterable<DescFile>,
): Generator<{ extendee: string; number: number; file: DescFile }> {
  for (const file of files) {
    const nested = (message: DescMessage): DescMessage["nestedExtensions"] => [
      ...message.nestedExtensions,
      ...message.nestedMessages.flatMap(nested),
    ];
    for (const extension of [...file.extensions, ...file.messages.flatMap(nested)]) {
      yield { extendee: extension.extendee.typeName, number: extension.number, file };
    }
  }
}

function tooManyRequests(): Error {
  return toConnectError({
    code: Code.ResourceExhausted,
    reason: "STREAM_CAPACITY",
    message: `A reflection stream accepts at most ${String(MAX_REQUESTS)} requests. Open a new one.`,
    metadata: { limit: String(MAX_REQUESTS), unit: "questions" },
  });
}
