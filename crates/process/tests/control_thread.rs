//! The control thread. A process has only one, so this test has its own binary.

use std::future::pending;
use std::thread;

use groupcache_process::control_thread;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;

#[test]
fn isolated_tasks_run_on_the_control_thread_until_their_caller_ends() {
    let control = thread::current().id();
    control_thread::run(&Runtime::new().unwrap(), async {
        let (send_child, child) = oneshot::channel();
        let (send_ordinary, ordinary) = oneshot::channel();
        let (running, ended) = oneshot::channel::<()>();
        let caller = tokio::spawn(control_thread::isolate(async move {
            let _running = running;
            control_thread::spawn_here(async { send_child.send(thread::current().id()).unwrap() });
            tokio::spawn(async { send_ordinary.send(thread::current().id()).unwrap() });
            pending::<()>().await;
        }));

        assert_eq!(child.await.unwrap(), control);
        assert_ne!(ordinary.await.unwrap(), control);
        caller.abort();
        assert!(ended.await.is_err());
    });
}
