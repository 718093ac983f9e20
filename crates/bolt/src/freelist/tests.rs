use super::*;

fn freed(start: u64, len: u64, written_by: u64) -> Freed {
    Freed {
        start,
        len,
        written_by,
    }
}

#[test]
fn runs_merge_and_the_lowest_fitting_one_is_taken() {
    let mut list = FreeList::default();
    list.add(10, 2);
    list.add(14, 1);
    list.add(12, 2);
    assert_eq!(list.runs().collect::<Vec<_>>(), [(10, 5)]);
    list.add(4, 2);
    assert_eq!(list.allocate(3, 100), Some(10));
    assert_eq!(list.allocate(1, 100), Some(4));
    assert_eq!(list.allocate(2, 14), None);
    assert_eq!(list.allocate(2, 15), Some(13));
    assert_eq!(list.free_pages(), 1);
}

#[test]
fn allocation_agrees_with_a_plain_scan() {
    let mut seed = 1u64;
    let mut random = |bound: u64| {
        seed = seed
            .wrapping_mul(6364136223846793005)
            .wrapping_add(1442695040888963407);
        (seed >> 33) % bound
    };
    let mut list = FreeList::default();
    let mut model = vec![false; 600];
    for _ in 0..20_000 {
        let len = 1 + random(9);
        if random(2) == 0 {
            let end = 2 + random(598);
            let fits = |start: usize| {
                start + len as usize <= end as usize
                    && model[start..start + len as usize].iter().all(|free| *free)
            };
            let expected = (2..600).find(|start| fits(*start));
            let found = list.allocate(len, end);
            assert_eq!(found, expected.map(|start| start as u64));
            if let Some(start) = expected {
                model[start..start + len as usize].fill(false);
            }
        } else {
            let start = 2 + random(598 - len) as usize;
            if model[start..start + len as usize].iter().all(|free| !*free) {
                list.add(start as u64, len);
                model[start..start + len as usize].fill(true);
            }
        }
        assert_eq!(
            list.free_pages(),
            model.iter().filter(|free| **free).count() as u64
        );
    }
}

#[test]
fn a_slow_reader_keeps_only_the_pages_of_its_own_state() {
    let mut list = FreeList::default();
    list.add_pending(
        10,
        vec![freed(100, 1, 0), freed(101, 1, 7), freed(103, 1, 9)],
    );
    list.add_pending(11, vec![freed(105, 1, 10)]);
    // A reader of state 8 needs the pages that were written by 8 or before and freed by 9 or later.
    list.release(&[8]);
    assert_eq!(list.runs().collect::<Vec<_>>(), [(103, 1), (105, 1)]);
    assert_eq!(list.pending_pages(), 2);
    assert!(list.has_pending_up_to(10) && !list.has_pending_up_to(9));
    list.release(&[8, 12]);
    assert_eq!(list.pending_pages(), 2);
    // After the newest of the older readers has ended, the next one decides.
    list.add_pending(13, vec![freed(110, 1, 5), freed(111, 1, 9)]);
    list.release(&[6, 12]);
    assert_eq!(list.pending_pages(), 3);
    list.release(&[6]);
    assert_eq!(
        list.runs().collect::<Vec<_>>(),
        [(101, 1), (103, 1), (105, 1), (111, 1)]
    );
    list.release(&[]);
    assert_eq!(list.pending_pages(), 0);
}

#[test]
fn free_pages_at_the_end_are_found_and_removed() {
    let mut list = FreeList::default();
    list.add(5, 1);
    list.add(8, 4);
    assert_eq!(list.free_tail_start(12), 8);
    assert_eq!(list.free_tail_start(13), 13);
    let allocated = |len, avoid| {
        list.clone()
            .without(Some(avoid), |list| list.allocate(len, 12))
    };
    assert_eq!([allocated(3, (8, 2)), allocated(3, (10, 1))], [None; 2]);
    assert_eq!([allocated(3, (11, 9)), allocated(4, (2, 6))], [Some(8); 2]);
    assert!(list.is_free(9, 3) && !list.is_free(9, 4) && !list.is_free(7, 2));
    let mut carved = list.clone();
    assert_eq!(carved.take_free_of(3, 6), [(5, 1), (8, 1)]);
    assert_eq!(carved.take_free_of(10, 1), [(10, 1)]);
    assert_eq!(carved.take_free_of(20, 5), []);
    assert_eq!(carved.runs().collect::<Vec<_>>(), [(9, 1), (11, 1)]);
    list.take(9, 2);
    assert_eq!(list.runs().collect::<Vec<_>>(), [(5, 1), (8, 1), (11, 1)]);
    assert_eq!(list.free_pages_below(9), 2);
}

#[test]
#[should_panic(expected = "free already")]
fn freeing_a_page_twice_panics() {
    let mut list = FreeList::default();
    list.add(5, 3);
    list.add(6, 1);
}
