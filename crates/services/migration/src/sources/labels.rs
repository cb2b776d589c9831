//! The names that Gmail and mail programs have for their own labels and folders.
//!
//! Google Takeout writes them in the account's language, and no list of them is complete.
//!
//! Invariant: a label that is missing here never makes a mail a reply. A language that has its name
//! for "archived" here also needs that for "unread", or else unread mail would count as done.

/// What one of the program's own labels says about a mail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Label {
    Sent,
    /// It is a draft or a template, or waits in the outbox.
    Unsent,
    /// It is spam, in the trash, or a chat.
    Discarded,
    Archived,
    Inbox,
    Unread,
    /// It says nothing that matters here, such as that the mail has a star.
    Other,
}

/// The names in lowercase, with `|` between them.
const NAMES: [(Label, &str); 7] = [
    (
        Label::Sent,
        "sent|sent mail|sent items|sent messages|gesendet|gesendete elemente|gesendete objekte|\
         messages envoyés|envoyés|envoyé|éléments envoyés|enviados|enviado|enviadas|\
         e-mails enviados|correio enviado|enviats|bidalitakoak|posta inviata|inviati|inviata|\
         verzonden|verzonden berichten|skickat|skickade|sendt|lähetetyt|saadetud|nosūtītie|\
         išsiųsti|wysłane|odeslané|odeslaná pošta|odoslané|elküldve|elküldött levelek|trimise|\
         mesaje trimise|poslano|послато|изпратени|отправленные|надіслані|απεσταλμένα|\
         gönderilenler|gönderildi|gönderilmiş postalar|נשלח|البريد المرسل|المرسلة|भेजे गए|ส่งแล้ว|\
         đã gửi|thư đã gửi|terkirim|dihantar|送信済み|送信済みメール|보낸편지함|已发送|已发邮件|\
         寄件備份|已傳送",
    ),
    (
        Label::Unsent,
        "draft|drafts|outbox|unsent messages|templates|scheduled|geplant|planifié|planifiés|\
         programados|entwurf|entwürfe|postausgang|brouillon|brouillons|boîte d'envoi|borrador|\
         borradores|rascunho|rascunhos|esborranys|bozza|bozze|concept|concepten|utkast|kladder|\
         luonnokset|mustandid|melnraksti|juodraščiai|wersje robocze|koncepty|piszkozatok|ciorne|\
         mesaje nefinalizate|osnutki|skice|чернови|черновики|чернетки|πρόχειρα|taslaklar|טיוטות|\
         المسودات|ड्राफ़्ट|ร่างจดหมาย|thư nháp|draf|下書き|임시보관함|草稿",
    ),
    (
        Label::Discarded,
        "spam|junk|trash|bin|chat|chats|deleted items|deleted messages|papierkorb|corbeille|tchat|\
         pourriel|indésirables|papelera|lixeira|lixo|paperera|correu brossa|cestino|prullenbak|\
         papperskorgen|skräppost|papirkurv|søppelpost|roskakori|roskaposti|kosz|koš|kôš|kuka|\
         coș de gunoi|кошче|корзина|кошик|спам|чат|κάδος απορριμμάτων|ανεπιθύμητα|çöp kutusu|אשפה|\
         ספאם|المهملات|ถังขยะ|จดหมายขยะ|thùng rác|thư rác|sampah|ゴミ箱|迷惑メール|チャット|휴지통|\
         스팸함|垃圾邮件|已删除邮件|垃圾郵件|垃圾桶",
    ),
    (
        Label::Archived,
        "archived|archive|archives|archiviert|archiv|archivé|archivés|messages archivés|archivado|\
         archivados|arquivado|arquivados|arquivadas|arxivats|archiviati|archiviato|gearchiveerd|\
         arkiverat|arkiveret|arkivert|arkistoitu|zarchiwizowane|archivováno|архив|в архиве|\
         arşivlendi|アーカイブ済み|보관처리됨|已归档|已封存",
    ),
    (
        Label::Inbox,
        "inbox|posteingang|boîte de réception|recibidos|caixa de entrada|safata d'entrada|\
         posta in arrivo|postvak in|inkorgen|indbakke|innboks|postilaatikko|odebrane|\
         doručená pošta|входящие|вхідні|gelen kutusu|受信トレイ|받은편지함|收件箱|收件匣",
    ),
    (
        Label::Unread,
        "unread|ungelesen|non lu|non lus|no leídos|não lidas|não lida|no llegits|da leggere|\
         ongelezen|oläst|ulæst|ulest|nieprzeczytane|непрочитанные|okunmadı|未読|읽지않음|未读|未讀|\
         no leído|non letti|non letto|por ler|lukematon|lukemattomat|nepřečtené|nepřečteno",
    ),
    (
        Label::Other,
        "opened|important|starred|geöffnet|wichtig|markiert|ouvert|ouverts|messages suivis|favoris|\
         abierto|abiertos|importante|importantes|destacados|aberto|abertos|com estrela|oberts|\
         importants|aperti|importanti|speciali|geopend|belangrijk|met ster|otwarte|ważne|важное|\
         開封済み|중요|已打开|重要|已開啟",
    ),
];
/// The starts of the names of Gmail's tabs, such as `Category Updates`.
const OTHER_PREFIXES: [&str; 8] =
    ["categor", "catégorie", "kategori", "категори", "カテゴリ", "类别", "類別", "imap_"];

/// Returns what a name means, or `None` if it may be a label that a person has created.
pub(super) fn meaning(name: &str) -> Option<Label> {
    // Programs that fetch by IMAP keep the backslash of names such as `\Sent`.
    let name = name.trim_start_matches('\\').replace('’', "'").to_lowercase();
    let known = NAMES.iter().find(|(_, names)| names.split('|').any(|known| known == name));
    let is_tab = OTHER_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    known.map(|(label, _)| *label).or(is_tab.then_some(Label::Other))
}

/// Returns what the name of a file without labels says about its mails. It never says that they are
/// archived, because `archive.mbox` is also a common name for a whole mailbox.
pub(super) fn meaning_of_file(file_name: &str) -> Option<Label> {
    let file_name = file_name.to_lowercase();
    let folder = file_name.trim_end_matches(".mbox");
    // A folder of drafts can be `INBOX.Drafts` or `Drafts-1`.
    let is_numbering = |character: char| character.is_ascii_digit() || " -()".contains(character);
    let bare = folder.rsplit('.').next().unwrap_or_default().trim_end_matches(is_numbering);
    let unsent = meaning(bare).filter(|label| *label == Label::Unsent);
    unsent.or_else(|| meaning(folder)).filter(|label| *label != Label::Archived)
}
