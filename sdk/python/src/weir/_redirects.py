"""Follows the redirects that a call survives: those that keep its body, and that stay where its token may go."""

import httpx2

MAX_REDIRECTS = 10


def send(pool: httpx2.HTTPTransport, request: httpx2.Request) -> httpx2.Response:
    for _ in range(MAX_REDIRECTS):
        response = pool.handle_request(request)
        if (following := redirected(request, response)) is None:
            return response
        response.close()
        request = following
    return pool.handle_request(request)


async def send_async(pool: httpx2.AsyncHTTPTransport, request: httpx2.Request) -> httpx2.Response:
    for _ in range(MAX_REDIRECTS):
        response = await pool.handle_async_request(request)
        if (following := redirected(request, response)) is None:
            return response
        await response.aclose()
        request = following
    return await pool.handle_async_request(request)


def redirected(request: httpx2.Request, response: httpx2.Response) -> httpx2.Request | None:
    if response.status_code not in (307, 308) or "location" not in response.headers:
        return None
    url = request.url.join(response.headers["location"])
    if (url.scheme, url.netloc) != (request.url.scheme, request.url.netloc):
        return None
    return httpx2.Request(
        request.method, url, headers=request.headers, content=request.content, extensions=request.extensions
    )
