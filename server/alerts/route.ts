import { statuszDoc } from "../health/route-docs.ts";
import { jsonResponse } from "../http/response.ts";
import { type DocumentedRoute } from "../openapi/routes.ts";

/** GET /statusz, for uptime monitors. It needs no token, so it runs no check and names no cause. */
export function statuszRoute(canAlert: () => boolean): DocumentedRoute {
  return {
    method: "GET",
    path: "/statusz",
    doc: statuszDoc,
    handle: () =>
      canAlert() ? jsonResponse(200, { status: "ok" }) : jsonResponse(503, { status: "failing" }),
  };
}
