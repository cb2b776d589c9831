//! `antiphon context`: lists, selects and removes saved contexts.

use cli_services::support::OutputFormat;
use cli_services::support::contexts::Contexts;
use cli_services::support::error::{CliError, Exit};
use cli_services::support::table::{new_table, render_table};
use serde_json::json;

use crate::args::{ContextArgs, ContextCommand};

pub fn run(args: ContextArgs) -> Result<Exit, CliError> {
    let mut saved = Contexts::load()?;
    match args.command {
        ContextCommand::List { output } => list(&saved, output),
        ContextCommand::Use { name } => {
            saved.get(&name)?;
            saved.current = Some(name.clone());
            saved.save()?;
            eprintln!("the current context is now {name}");
        }
        ContextCommand::Remove { name } => {
            saved.get(&name)?;
            saved.contexts.remove(&name);
            saved.current.take_if(|current| *current == name);
            saved.save()?;
            eprintln!("removed context {name}");
        }
    }
    Ok(Exit::Ok)
}

fn list(saved: &Contexts, output: OutputFormat) {
    let is_current = |name: &String| saved.current.as_ref() == Some(name);
    if output == OutputFormat::Json {
        let contexts = saved.contexts.iter().map(|(name, context)| {
            json!({
                "name": name,
                "current": is_current(name),
                "addresses": context.addresses,
                "user": context.user,
                "signedIn": context.token.is_some(),
            })
        });
        out!("{:#}\n", json!({"contexts": contexts.collect::<Vec<_>>()}));
        return;
    }
    let mut table = new_table(&["CONTEXT", "CURRENT", "USER", "SIGNED IN", "ADDRESSES"]);
    let yes_or_no = |is_true| if is_true { "yes" } else { "no" };
    for (name, context) in &saved.contexts {
        table.add_row([
            name.as_str(),
            yes_or_no(is_current(name)),
            context.user.as_str(),
            yes_or_no(context.token.is_some()),
            context.addresses.join(",").as_str(),
        ]);
    }
    out!("{}", render_table(&table));
}
