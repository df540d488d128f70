// SPDX-License-Identifier: Apache-2.0
// Takes the jobs of a consumer with messages() and its defaults. job_worker.py describes the program.
use async_nats::jetstream::consumer::PullConsumer;
use futures_util::StreamExt;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), async_nats::Error> {
    let args: Vec<String> = std::env::args().collect();
    let client = async_nats::connect(std::env::var("NATS_URL")?).await?;
    let mut jetstream = async_nats::jetstream::new(client);
    jetstream.set_timeout(std::time::Duration::from_secs(60));
    let consumer: PullConsumer = jetstream.get_stream(&args[1]).await?.get_consumer(&args[2]).await?;
    let mut messages = consumer.messages().await?;
    while let Some(next) = messages.next().await {
        match next {
            Ok(message) => {
                println!("{}", String::from_utf8_lossy(&message.payload));
                message.ack().await?;
            }
            Err(error) => eprintln!("{error}"),
        }
    }
    Ok(())
}
