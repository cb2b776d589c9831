// What agents paste keeps its meaning all the way to the customer, or the composer says what it has left out.

import { transcript } from "../support/desk.js";
import { expect, expectAccessible, newId, signIn } from "../support/fixtures.js";
import { bodyOf, openRow } from "../support/inbox.js";
import { PICTURE, receivedMail, test, transfer } from "../support/mail.js";

const textbox = (page, name) => page.getByRole("textbox", { name, exact: true });
const notice = (page) => page.locator(".paste-notice");
const recipients = (page, name) => page.getByRole("group", { name, exact: true }).locator(".address");
const paste = (field, markup, more = {}, picture = "") =>
  transfer(field, "paste", { "text/html": markup, "text/plain": "plain", ...more }, picture);

const span = (style, text) =>
  `<span style="font-weight:400;text-decoration:none;white-space:pre-wrap;${style}">${text}</span>`;
const DOCS = `<meta charset="utf-8"><b style="font-weight:normal;" id="docs-internal-guid-1"><p style="margin-bottom:0pt">${[
  span("", "Pay "),
  span("text-decoration:line-through", "90"),
  span("", " "),
  span("font-weight:700", "70"),
  span("", " for 5 m"),
  span("vertical-align:super", "2"),
].join("")}</p></b>`;

const wordItem = (level, font, marker, text) =>
  `<p class=MsoListParagraph style='mso-list:l0 level${level} lfo1'><![if !supportLists]><span style='font-family:${font}'><span
style='mso-list:Ignore'>${marker}<span style='font:7.0pt "Times New Roman"'>&nbsp; </span></span></span><![endif]>${text}<o:p></o:p></p>`;
const WORD = `<html xmlns:o="urn:schemas-microsoft-com:office:office"><head><style><!-- p.MsoNormal {margin:0} --></style></head><body>
${wordItem(1, "Calibri", "3.", "Pack")}
${wordItem(2, "Wingdings", "§", "Tent")}
${wordItem(1, "Calibri", "4.", "Leave")}
${wordItem(2, "Calibri", "a)", "Lock")}
</body></html>`;

const EXCEL = `<html><head><style><!-- td {font-weight:400;text-decoration:none} .xl65 {text-decoration:line-through} .xl66 {font-weight:700}
.font0 {text-decoration:none} --></style></head><body><table border=0 style='border-collapse:collapse'><col width=64>
<tr><td class=xl66 colspan=2>Total</td></tr>
<tr style='display:none'><td>Margin</td><td>40%</td></tr>
<tr><td class=xl65>120</td><td class=xl65>9<font class=font0> 8</font></td></tr></table></body></html>`;

/** Word for the web writes a list for each item, whatever its level. */
const webItem = (level, start, type, text) =>
  `<div class="ListContainerWrapper"><ol start="${start}" style="list-style-type:${type}"><li data-aria-level="${level}" style="display:block"><p>${text}</p></li></ol></div>`;
const WORD_COMMENT = `<p class=MsoNormal>Refund<span class=MsoCommentReference><a class=msocomanchor href="#_msocom_1">[AB1]</a></span>.</p>
<div style='mso-element:comment-list'><div style='mso-element:comment'><p class=MsoCommentText>He lies</p></div></div>`;

/** Each source's HTML, the editor's HTML for it, and the notice. */
const SOURCES = [
  [wordItem(1, "Symbol", "·", "Styled").replace(/ style='mso-list:l0[^']*'/, ""), "<ul><li>Styled</li></ul>"],
  [DOCS, "Pay <s>90</s> <b>70</b> for 5 m<sup>2</sup>"],
  [WORD, '<ol start="3"><li>Pack<ul><li>Tent</li></ul></li><li>Leave<ol type="a"><li>Lock</li></ol></li></ol>'],
  [
    wordItem(1, "Wingdings", "ü", "Tent") + wordItem(1, "Wingdings", "û", "Stove"),
    "<ul><li>✓ Tent</li><li>✗ Stove</li></ul>",
  ],
  [wordItem(1, "Calibri", "①", "Pack"), "① Pack"],
  [
    webItem(1, 1, "decimal", "Pack") + webItem(2, 1, "lower-alpha", "Tent") + webItem(1, 2, "decimal", "Leave"),
    'Pack<ol type="a"><li>Tent</li></ol></li></ol><ol start="2"><li>Leave</li></ol>',
  ],
  [WORD_COMMENT, "Refund.", "Hidden text"],
  [
    "<style>@namespace o url(o); o|p {color:red} .a {text-decoration:line-through}</style><span class=a>9</span>",
    "<s>9</s>",
  ],
  [EXCEL, '<td colspan="2"><b>Total</b></td></tr><tr><td><s>120</s></td><td><s>9</s> 8</td>', "Hidden text"],
  [
    '<del><a style="text-decoration:none" href="https://a.test/">old</a></del> <ins>new</ins>',
    '<a href="https://a.test/"><s>old</s></a> <u>new</u>',
  ],
  ['<span title="a > b" style="font:italic 12px serif">it</span> <kbd>F5</kbd>', "<i>it</i> <code>F5</code>"],
  [
    "<ul><li><input type=checkbox checked>Paid</li><li aria-checked=false><p>Sent</p></li></ul>",
    "<li>☑ Paid</li><li>☐ Sent</li>",
  ],
  [
    'Thanks <span style="font-family:Wingdings">J</span> <img alt=":tada:" src="https://a.test/e.png">',
    "Thanks ☺ :tada:",
  ],
  ['a<span style="mso-hide:all">x</span><span hidden>y</span><span style="font-size:0">z</span>b', "ab", "Hidden text"],
  ['<a href="javascript:alert(1)">a</a><a href="file:///c:/a.doc">b</a><script>alert(1)</script>', "ab", "A link"],
  ['Only <span style="color:#d00">these</span>', "Only these", "Colors"],
  ['See<img src="https://a.test/map.png" onerror="alert(1)">', "See", "A picture was left out"],
  ['See<img src="file:///C:/Temp/clip_image001.png">', "See", "A picture was left out"],
  ['See<iframe src="https://a.test/"></iframe>', "See", "video"],
];

/** Returns the editor's HTML without the elements that only hold a line. */
const markupOf = async (editor) => (await editor.innerHTML()).replace(/<\/?(?:div|br)>|\u200b/g, "");

async function openMail(page, cluster, team) {
  const ann = team.mailbox("ann@example.com", "Ann Berg");
  await ann.write("What do I owe?", { subject: "Invoice" });
  await signIn(page, cluster.urls.fra, team.agent, "/inbox/unassigned");
  await openRow(page, "Invoice");
  await textbox(page, "Reply").click();
  return ann;
}

test("the editor keeps what each source means, or names what it leaves out", async ({ page, cluster, team }) => {
  await openMail(page, cluster, team);
  const editor = textbox(page, "Reply");
  async function clear() {
    await editor.press("ControlOrMeta+a");
    await editor.press("Backspace");
    await expect.poll(() => markupOf(editor)).toBe("");
    await expect(notice(page)).toBeHidden();
  }
  for (const [source, expected, loss] of SOURCES) {
    await paste(editor, source);
    await expect
      .configure({ soft: true })
      .poll(() => markupOf(editor))
      .toContain(expected);
    await (loss ? expect.soft(notice(page)).toContainText(loss) : expect.soft(notice(page)).toBeHidden());
    await clear();
  }

  await test.step("a code block takes struck text too", async () => {
    await paste(editor, "<pre>due\nnow</pre>");
    await editor.locator("pre").click();
    await paste(editor, DOCS);
    await expect(editor.locator("s")).toHaveText("90");
    await clear();
  });

  await test.step("dropping is like pasting", async () => {
    await transfer(editor, "drop", { "text/html": DOCS, "text/plain": "Pay 90 70" });
    await expect(editor.locator("s")).toHaveText("90");
    await clear();
  });

  await test.step("a picture is found beside the HTML", async () => {
    const local = 'Map <img src="file:///C:/Temp/clip_image001.png"> here';
    const rtf = `{\\rtf1{\\pict\\pngblip\\bliptag1{\\*\\blipuid 0f}\n${Buffer.from(PICTURE, "base64").toString("hex")}}}`;
    await paste(editor, local, { "text/rtf": rtf });
    await expect(editor.locator("img")).toHaveJSProperty("naturalWidth", 48);
    await clear();
    await paste(editor, local, {}, "map.png");
    await expect(editor.locator("img")).toHaveJSProperty("naturalWidth", 48);
    await clear();
    await paste(editor, EXCEL, {}, "cells.png");
    await expect(editor.locator("table")).toBeVisible();
    await expect(editor.locator("img")).toHaveCount(0);
  });
});

test("what the browser itself has copied keeps its meaning, with either key", async ({ page, cluster, team }) => {
  await openMail(page, cluster, team);
  const source = await page.context().newPage();
  await source.setContent(`<style>.old {text-decoration:line-through} .new {font-weight:600}</style>
    <p>Pay <span class=old>90</span> <span class=new>70</span></p>
    <table><tr><td><td>Net<td>Tax<tr><td rowspan=2>Tent<td>90<td>9<tr><td>70<td>7</table>`);
  await source.keyboard.press("ControlOrMeta+a");
  await source.keyboard.press("ControlOrMeta+c");
  await source.close();
  const editor = textbox(page, "Reply");
  for (const key of ["ControlOrMeta+v", "Shift+Insert"]) {
    await editor.press(key);
    await expect.soft(editor.locator("s")).toHaveText("90");
    await expect.soft(editor.locator("b")).toHaveText("70");
    await editor.press("ControlOrMeta+a");
    await editor.press("Backspace");
  }
  await editor.press("ControlOrMeta+Shift+v");
  await expect(editor).toContainText("Pay 90 70");
  await expect(editor.locator("s, table")).toHaveCount(0);

  await page.locator(".composer").getByRole("button", { name: "Note", exact: true }).click();
  const note = textbox(page, "Note");
  await note.press("ControlOrMeta+v");
  await expect.soft(note).toHaveValue("Pay ~~90~~ **70**\n\n| Net | Tax\nTent | 90 | 9\n| 70 | 7");
  await note.clear();
  await paste(note, 'Thanks <span style="font-family:Wingdings">J</span>', { "text/plain": "Thanks J" });
  await expect(note).toHaveValue("Thanks ☺");
});

test("a pasted price, list, table and picture arrive as they were meant", async ({ page, cluster, team }) => {
  await page.setViewportSize({ width: 1366, height: 657 });
  const ann = await openMail(page, cluster, team);
  const editor = textbox(page, "Reply");
  await paste(editor, `${DOCS}${WORD}${EXCEL}<p>Map: <img alt="map" src="data:image/png;base64,${PICTURE}"></p>`);
  await expect(editor.locator("img")).toHaveJSProperty("naturalWidth", 48);
  await expectAccessible(page, "pasted-mail");
  await page.getByRole("button", { name: "Send and resolve", exact: true }).click();

  const mail = await receivedMail(ann, "Pay ~~90~~ 70 for 5 m²");
  expect(mail.text).toMatch(/3\. Pack\n {3}- Tent\n4\. Leave\n {3}a\. Lock/);
  expect(mail.text).toContain("~~120~~ | ~~9~~ 8");
  expect(mail.html).toContain("<s>90</s>");
  expect(mail.html).toMatch(/<table border="1"[^>]*>.*<td colspan="2">/);
  expect(mail.html).toMatch(/<img [^>]*src="cid:[0-9a-f]{64}"/);
  expect(mail.html).not.toContain("Margin");
  expect(mail.fileNames).toEqual(["image.png"]);

  await page.goto(`${cluster.urls.fra}/inbox/all`);
  await openRow(page, "Invoice");
  const sent = bodyOf(transcript(page).getByRole("article").last());
  await expect(sent.locator("s").first()).toHaveText("90");
  await expect(sent.locator("td").first()).toHaveCSS("border-top-width", "1px");
  await expect(sent.locator("img")).toHaveJSProperty("naturalWidth", 48);
});

test("a draft shows its picture again after a reload", async ({ page, cluster, team }) => {
  await openMail(page, cluster, team);
  const editor = textbox(page, "Reply");
  await paste(editor, `Map: <img alt="map" src="data:image/png;base64,${PICTURE}">`);
  await expect(editor.locator("img")).toHaveJSProperty("naturalWidth", 48);
  await page.reload();
  await expect(editor.locator("img")).toHaveJSProperty("naturalWidth", 48);
});

test("struck text stays struck on a channel without formatting", async ({ page, cluster, team }) => {
  const li = team.phone(team.wechat, "li", "Li Wei");
  await li.write("What do I owe?");
  await signIn(page, cluster.urls.fra, team.agent, "/inbox/unassigned");
  await openRow(page, "What do I owe?");
  const field = textbox(page, "Reply");
  await field.click();
  await paste(field, `${DOCS}${WORD}${EXCEL}<p><a href="https://a.test/pay"><u>Pay</u> now</a></p>`);
  const lines = ["Pay ~~90~~ **70** for 5 m²", "3. Pack", "   - Tent", "4. Leave", "   a. Lock", "**Total** |"];
  await expect(field).toHaveValue([...lines, "~~120~~ | ~~9~~ 8", "Pay now (https://a.test/pay)"].join("\n"));
  await expect(notice(page)).toContainText("Hidden text was left out.");
  await page.setViewportSize({ width: 390, height: 844 });
  await expectAccessible(page, "pasted-chat-phone");
  await field.press("Enter");
  await li.expectToReceive("Pay ~~90~~");
  await expect(transcript(page).locator("s").first()).toHaveText("90");
  await expect(notice(page)).toBeHidden();
});

test("recipients are typed, pasted and suggested, and a mistake stops the mail", async ({ page, cluster, team }) => {
  const name = `Quill${newId().slice(0, 6)}`;
  const known = `${name.toLowerCase()}@example.com`;
  const create = (address) =>
    cluster.api("CustomerService/CreateCustomer", {
      requestId: newId(),
      details: { name: `Tom ${name}` },
      identities: [{ account: team.mail, address }],
    });
  await create(known);
  await create(`${known}.au`);
  await page.setViewportSize({ width: 1366, height: 657 });
  const ann = await openMail(page, cluster, team);
  await page.keyboard.type("For all of you.");
  await page.getByRole("button", { name: "Cc", exact: true }).click();
  const cc = textbox(page, "Cc");
  await cc.pressSequentially("Roe, Bob <bob@x.test>,");
  await expect(recipients(page, "Cc")).toHaveText(["bob@x.test"]);
  await transfer(cc, "paste", { "text/plain": "Lind, Eva <eva@x.test>；mailto:dan@x.test\r\nFinn Dahl\r\n" });
  await expect(recipients(page, "Cc")).toHaveText(["bob@x.test", "eva@x.test", "dan@x.test", "Finn Dahl"]);

  const options = page.getByRole("listbox", { name: "Suggested addresses" }).getByRole("option");
  await cc.fill(name);
  await expect(options).toHaveCount(2);
  await expectAccessible(page, "address-suggestions");
  await page.setViewportSize({ width: 390, height: 844 });
  await expectAccessible(page, "address-suggestions-phone");
  await options.filter({ hasText: ".au" }).click();
  await page.getByRole("button", { name: `Remove ${known}.au` }).click();

  await test.step("Enter keeps a whole address that is the start of another", async () => {
    await cc.fill(known.slice(0, -1));
    await expect(options).toHaveCount(2);
    await cc.press("Enter");
    await expect(recipients(page, "Cc").last()).toHaveText(known.slice(0, -1));
    await cc.press("Backspace");
  });

  const send = page.getByRole("button", { name: "Send and resolve", exact: true });
  await send.click();
  await expect(page.getByRole("alert").filter({ hasText: "Finn Dahl is not an email address." })).toBeVisible();
  await page.getByRole("button", { name: "Remove Finn Dahl" }).click();
  await send.click();
  const mail = await receivedMail(ann, "For all of you.");
  expect(mail.recipients).toEqual(["ann@example.com", "bob@x.test", "eva@x.test", "dan@x.test"]);
});
