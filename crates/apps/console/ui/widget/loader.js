// The script that a company adds to its pages. It creates the widget's frame, resizes it and passes on the
// script tag's data attributes. It is served as written, and must stay under 3,000 bytes.
(() => {
  const script = document.currentScript;
  if (!(script instanceof HTMLScriptElement) || "Antiphon" in window) return;
  const { origin } = new URL(script.src);
  const phone = matchMedia("(max-width: 480px), (max-height: 480px)");
  const frame = document.createElement("iframe");
  let isReady = false;
  let opensWhenReady = false;

  /** @param {object} message */
  const post = (message) => isReady && frame.contentWindow?.postMessage(message, origin);
  const configure = () =>
    post({
      ...script.dataset,
      type: "configure",
      fullScreen: phone.matches,
      pageUrl: location.origin + location.pathname,
    });
  /** @param {boolean} open */
  function toggle(open) {
    opensWhenReady = open && !isReady;
    post({ type: "toggle", open });
  }

  // The frame stays hidden until it reports a size, which it cannot do on an origin that is not allowed.
  frame.style.cssText =
    "all:initial;display:none;position:fixed;z-index:2147483000;right:0;bottom:0;" +
    "max-width:100%;max-height:100%;color-scheme:light dark";
  frame.title = "Chat";
  frame.src = `${origin}/widget?${new URLSearchParams({ account: script.dataset.account ?? "", origin: location.origin })}`;

  addEventListener("message", (event) => {
    if (event.origin !== origin || event.source !== frame.contentWindow) return;
    const { type, width, height, title } = event.data;
    if (type === "ready") {
      isReady = true;
      configure();
      if (opensWhenReady) toggle(true);
    } else if (type === "resize") {
      Object.assign(frame.style, { display: "block", width, height });
      frame.title = title;
    }
  });
  phone.addEventListener("change", configure);
  new MutationObserver(configure).observe(script, { attributes: true });
  Object.assign(window, { Antiphon: { open: () => toggle(true), close: () => toggle(false) } });

  const mount = () => document.body.append(frame);
  if (document.readyState === "loading") document.addEventListener("DOMContentLoaded", mount);
  else mount();
})();
