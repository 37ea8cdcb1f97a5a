import { Code } from "@connectrpc/connect";
import { type Cors } from "./cors.ts";
import { toHttpResponse, toConnectError } from "../rpc/errors.ts";
import { writeResponse } from "./response.ts";
import { type HttpRoutes } from "./http-routes.ts";
import { type RequestHandler } from "./exchange.ts";
import { type Rpc } from "../rpc/rpc.ts";

/** Matches the path of any RPC method, whether or not it exists. */
const RPC_PATH = /^\/(?:\w+\.)+\w+\/\w+$/;

/** The request handler of a port: CORS, then HTTP routes, then RPC methods, then 404. */
export function createDispatch(cors: Cors, routes: HttpRoutes, rpc?: Rpc): RequestHandler {
  return (request, response) => {
    cors(request, response, () => {
      if (routes(request, response) || rpc?.serve(request, response) === true) return;
      const path = (request.url ?? "").split("?", 1)[0] ?? "";
      const reply = toHttpResponse(RPC_PATH.test(path) ? unknownMethod(path) : unknownPath(path));
      // gRPC and Connect clients also read 404 as UNIMPLEMENTED.
      void writeResponse({ ...reply, status: 404 }, request, response);
    });
  };
}

function unknownMethod(path: string): ReturnType<typeof toConnectError> {
  return toConnectError({
    code: Code.Unimplemented,
    reason: "UNIMPLEMENTED",
    message: `Unknown method ${path.slice(1, 129)}. Use server reflection to list the methods.`,
  });
}

function unknownPath(path: string): ReturnType<typeof toConnectError> {
  return toConnectError({
    code: Code.NotFound,
    reason: "NOT_FOUND",
    message: `No route matches ${path.slice(0, 128)}.`,
  });
}
