//! Generates the routing configuration of a large company.
//!
//! Each queue requires its own skill and has two overflow steps. It ranks agents by that skill, so
//! no two queues share a work class. Each agent has three skills, however many queues there are.

use crate::cluster::SITES;

/// The channels. Each has one channel account of the same name.
pub const CHANNELS: [&str; 5] = ["web", "app", "email", "sms", "wechat"];

/// Returns the ID of the queue with this index.
pub fn queue_id(index: usize) -> String {
    format!("queue-{index:03}")
}

/// Returns the ID of the agent with this index, who is an expert for the queue with the same index
/// modulo the number of queues.
pub fn agent_id(index: usize) -> String {
    format!("agent-{index:05}")
}

/// Returns the text of the configuration, which is valid with at least three queues.
pub fn generate(queues: usize, agents: usize) -> String {
    let mut text = "[skill]\n".to_owned();
    for index in 0..queues {
        text += &format!("product-{index} = \"Product {index}\"\n");
    }
    for (site, _) in SITES {
        text += &format!("[site.{site}]\nname = \"{site}\"\ntime_zone = \"Europe/Berlin\"\n");
    }
    for channel in CHANNELS {
        text += &format!(
            "[channel.{channel}]\ncost = 25\n[channel_account.{channel}]\n\
             channel = \"{channel}\"\nsite = \"fra\"\nqueue = \"{queue}\"\n",
            queue = queue_id(0),
        );
    }
    for index in 0..queues {
        text += &format!(
            "[queue.{id}]\nskills = {{ product-{index} = 4 }}\nstrategy = \"best-skill\"\n\
             overflow = [{{ after = \"1m\", skills = {{ product-{index} = 2 }} }}, \
             {{ after = \"10m\", any_agent = true }}]\n",
            id = queue_id(index),
        );
    }
    for index in 0..agents {
        let [first, second, third] = [0, 1, 2].map(|offset| (index + offset) % queues);
        text += &format!(
            "\n[agent.{id}]\nname = \"Alexandra Example {index}\"\nsite = \"{site}\"\n\
             team = \"support-{team}\"\n\
             skills = {{ product-{first} = 5, product-{second} = 4, product-{third} = 2 }}\n",
            id = agent_id(index),
            site = SITES[index % SITES.len()].0,
            team = index / 20,
        );
    }
    text
}
