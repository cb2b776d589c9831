//! Tests of the sanitizer, and of the conversions between HTML and text.

use super::{
    from_mail_text, from_text, sanitize, sanitize_mail, sanitize_written, to_text, to_text_part,
};

#[test]
fn sanitizer_keeps_the_content_of_mail() {
    for html in [
        r#"<table border="1"><tbody><tr><td colspan="2">a</td></tr></tbody></table>"#,
        r#"<ol start="3"><li><b>a</b><ul><li>b</li></ul></li></ol>"#,
        r#"<a href="https://a.test/?b&amp;c" rel="noopener noreferrer">a</a>"#,
        r#"<p style="color:red;text-align:right">a &lt; b</p>"#,
        r#"<img src="cid:logo@a.test"><img src="https://a.test/b.png">"#,
        r#"<img src="data:image/png;base64,AAAA">"#,
        r#"<div class="quoted"><blockquote>a</blockquote></div>"#,
    ] {
        assert_eq!(sanitize(html), html);
    }
    assert!(sanitize(r#"<p style="COLOR: rgb(1,2,3)">a"#).contains("color:rgb(1"));
}

#[test]
fn sanitizer_removes_what_runs_loads_or_covers() {
    for html in [
        "<script>evil()</script><style>@import 'evil'</style><link rel=stylesheet href=//evil>",
        "<iframe src=https://evil>evil</iframe><object data=https://evil></object>",
        "<form action=https://evil><input name=evil></form><base href=https://evil>",
        "<meta http-equiv=refresh content='0;https://evil'><video src=https://evil></video>",
        "<img src=evil onerror=evil() srcset='https://evil 2x'><table background=https://evil>",
        "<a href='java\nscript:evil()'>a</a><a href='data:text/html,evil'>b</a><a href=/evil>c</a>",
        "<img src='data:image/svg+xml;evil'><p id=evil class=evil><span src=https://evil>",
        "<svg><style><a title='</style><img src onerror=evil()>'></svg><!-- evil -->",
        "<p style='background:url(https://evil)'><p style='background:u\\72l(https://evil)'>",
        "<p style=\"background:image-set('https://evil' 1x);width:expression(evil)\">",
        "<p style='position:fixed;top:666px;margin-top:-666px;transform:scale(666)'>",
    ] {
        let clean = sanitize(html);
        assert!(!["evil", "666", "fixed"].iter().any(|word| clean.contains(word)), "{clean}");
    }
}

#[test]
fn omitted_end_tags_do_not_count_as_nesting() {
    let clean = sanitize(&format!("<table>{}", "<tr><td><p><font size=2>a<td>b".repeat(1000)));
    assert_eq!(clean.matches("<tr>").count(), 1000);
    assert_eq!(clean.matches("<td>").count(), 2000);
}

#[test]
fn hostile_html_keeps_its_text_and_stays_small() {
    let attributes = String::from_iter((0..50_000).map(|number| format!(" a{number}")));
    let title = "t".repeat(1000);
    let formatting =
        String::from_iter((0..300).map(|size| format!("<b size={size} title={title}>")));
    for html in [
        "<div>".repeat(100_000),
        "<table><tr><td>".repeat(30_000),
        "<svg><style>".repeat(30_000) + "</style>",
        "<b><p></b>".repeat(30_000),
        format!("<p{attributes}>"),
        format!("<p style='color:{}'>", "rgb(".repeat(100_000)),
        format!("<table>{formatting}{}", "x<tr></tr>".repeat(30_000)),
    ] {
        let clean = sanitize(&format!("{html}end"));
        assert!(clean.contains("end") && clean.len() < 4 * html.len(), "{}", &html[..40]);
    }
}

#[test]
fn history_is_wrapped_at_any_depth_and_leaves_images_outside() {
    let html = "<div>New<img src=cid:a><div><hr><b>From:</b> Acme</div>Old</div>Older";
    let expected = concat!(
        r#"<div>New<img src="cid:a"></div>"#,
        r#"<div class="quoted"><div><div><hr><b>From:</b> Acme</div>Old</div>Older</div>"#
    );
    assert_eq!(sanitize_mail(html, "New".len()), expected);
    assert_eq!(sanitize_mail("<div class=quoted>Answer</div>", 6), "<div>Answer</div>");
}

#[test]
fn text_has_link_targets_and_quote_marks() {
    let text = to_text(concat!(
        "<title>T</title><style>p{}</style><script>alert('<p>')</script><p>A &amp;\n B<br>",
        "<img src=https://t.test/pixel onerror=x><a href='https://a.test/x'>here</a> ",
        "<a href='javascript:x()'>bad</a> <a href=https://b.test/>b.test</a></p>",
        "<ul><li><p>item</p></ul><blockquote>old<br>mail</blockquote>"
    ));
    assert_eq!(text, "A & B\nhere (https://a.test/x) bad b.test\n\n- item\n\n> old\n> mail");
}

#[test]
fn title_without_an_end_tag_hides_only_itself() {
    for title in ["<title>Hi", "<TITLE/>", "<title>a <b></title><title>Hi"] {
        let html = format!("<html><head>{title}</head><body><p>my question</p></body>");
        assert_eq!(to_text(&html), "my question");
        assert_eq!(sanitize(&html), "<p>my question</p>");
    }
}

#[test]
fn text_has_one_row_of_a_table_on_each_line() {
    let text = to_text(concat!(
        "Order<table><tr><th>Item<th>Note<th>Price",
        "<tr><td><p>Tent</p></td><td></td><td><p>120</p></td></tr></table>Thanks"
    ));
    assert_eq!(text, "Order\nItem | Note | Price\nTent | | 120\nThanks");
}

#[test]
fn text_keeps_what_formatting_means() {
    for (html, expected) in [
        ("Pay <s>90</s> <b>70</b>", "Pay ~~90~~ 70"),
        ("<span style='text-decoration:LINE-THROUGH'><span>a</span> b </span>c", "~~a b~~ c"),
        ("<del><div>a</div><div><s>b</s></div></del>c<s> </s>", "~~a~~\n~~b~~\nc"),
        ("10<sup>3</sup> H<sub>2</sub>O 2<sup>n+1</sup> 1<sup>st</sup>", "10³ H₂O 2^(n+1) 1st"),
        ("<ol start=3><li>a<ul><li>b</ul><li>c<li value=9>d</ol>", "3. a\n   - b\n4. c\n9. d"),
        ("<ol type=a><li>a</li><ol type=I start=4><li>b</ol><li>c</ol>", "a. a\n   IV. b\nb. c"),
        ("<ol><li><a href=https://a.test>a.test</a></ol>", "1. a.test"),
        ("<table><tr><td colspan=2>Total<td>70</table>", "Total | | 70"),
        ("<sup>1<a href=https://a.test>2</sup></a>", "¹² (https://a.test)"),
    ] {
        assert_eq!(to_text(html), expected);
    }
    assert_eq!(to_text_part("See <img alt=map.png><img alt=''>"), "See [map.png]");
}

#[test]
fn text_part_keeps_each_cell_of_a_written_table_in_its_column() {
    let rows = concat!(
        "<tr><td><td>Net<td>Tax<tr><td rowspan=2>Tent<br>red<td>90<td rowspan=3>9<tr><td>70",
        "<tr><td colspan=2><td>free<tr><td>Sum<td><td>9</table>Thanks<br>Ann"
    );
    assert_eq!(
        to_text_part(&sanitize_written(&format!("<table>{rows}"))),
        "| Net | Tax\nTent red | 90 | 9\n| 70\n| | | free\nSum | | 9\nThanks\nAnn"
    );
    assert_eq!(to_text_part("<table><tr><td><td>Ann<br>Acme</table>"), "Ann\nAcme");
}

#[test]
fn written_table_gets_lines_unless_it_has_a_style_of_its_own() {
    assert!(sanitize_written("<table><tr><td>a").starts_with(r#"<table border="1""#));
    assert!(sanitize_written(r#"<table dir="rtl"><tr><td>a"#).contains(r#"border="1""#));
    assert!(!sanitize_written("<table width=600><tr><td>a").contains("border"));
}

#[test]
fn text_becomes_escaped_html_with_links_and_formatting() {
    assert_eq!(
        from_text("**a** <b>\n _c_ `d`"),
        "<b>a</b> &lt;b&gt;<br>&nbsp;<i>c</i> <code>d</code>"
    );
    let link = r#"<a href="https://a.test/?b&amp;c" rel="noopener noreferrer">"#;
    let expected = format!("({link}https://a.test/?b&amp;c</a>).&quot;");
    assert_eq!(from_text("(https://a.test/?b&c).\""), expected);
    assert_eq!(from_text("javascript:a() http://"), "javascript:a() http://");
    assert_eq!(from_mail_text("**a**\n> b", 5), r#"**a**<div class="quoted">&gt; b</div>"#);
}
